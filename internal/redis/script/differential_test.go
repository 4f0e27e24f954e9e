package script

import (
	"bufio"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/resp/resptest"
)

var (
	programCount = flag.Int("programs", 5000, "number of generated programs that TestProgramsLikeRedis compares")
	firstSeed    = flag.Uint64("seed", 0, "seed of the first generated program")
)

// prelude defines what generated programs use. out records values and returns them. run runs one
// program, and keeps its record and the value that it left in the variable reply.
const prelude = `local results, record, reply, fuel = {}
local function show(v, depth)
  local kind = type(v)
  if kind == 'number' then return v == v and string.format('%.17g', v) or 'nan' end
  if kind == 'string' then return '"' .. v .. '"' end
  if kind == 'boolean' then return tostring(v) end
  if kind ~= 'table' or depth == 3 then return kind end
  local fields = {}
  for key, value in pairs(v) do
    -- Redis marks the errors of commands for its statistics.
    if key ~= 'ignore_error_stats_update' then fields[#fields + 1] = show(key, 3) .. '=' .. show(value, depth + 1) end
  end
  table.sort(fields)
  return '{' .. table.concat(fields, ',') .. '}'
end
local function out(...)
  local values = {...}
  for i = 1, select('#', ...) do record[#record + 1] = show(values[i], 0) end
  record[#record + 1] = ';'
  return ...
end
local function tick()
  fuel = fuel - 1
  if fuel < 0 then error('no fuel', 0) end
end
local traced = {__tostring = function() return 'object' end}
for event, result in pairs{add = 1, sub = 2, mul = 3, div = 4, mod = 5, pow = 6, unm = 7, index = 8, call = 9, len = 10,
    newindex = 11, concat = 'c', eq = 1, lt = false, le = 0} do
  traced['__' .. event] = function(...) out(event, ...) return result end
end
local function run(program)
  record, reply, fuel = {}, nil, 30
  out(pcall(program, 3, '010', nil, 'x'))
  redis.setresp(2)
  results[#results + 1] = {table.concat(record, ' '), reply}
end
`

// comparison runs programs on a real Redis and on an Engine.
type comparison struct {
	t      *testing.T
	engine *Engine
	// redis has one connection for each protocol version.
	redis map[int]scripttest.Call
}

func newComparison(t *testing.T) *comparison {
	t.Setenv("LC_ALL", "C") // Redis compares strings in the order of its locale.
	addr := scripttest.Redis(t)
	c := &comparison{t: t, engine: engine(Limits{Time: time.Hour}), redis: map[int]scripttest.Call{
		resp.RESP2: scripttest.Dial(t, addr), resp.RESP3: scripttest.Dial(t, addr),
	}}
	c.ask(resp.RESP3, "HELLO", "3")
	for _, command := range []string{"SET string 010", "RPUSH list a b c d e", "HSET hash f 1", "SADD set 1", "ZADD zset 1.5 m"} {
		c.ask(resp.RESP2, strings.Fields(command)...)
	}
	return c
}

func (c *comparison) ask(proto int, args ...string) string {
	reply, err := c.redis[proto](args)
	if err != nil {
		c.t.Fatalf("Redis does not answer %.40q: %v", args, err)
	}
	return reply
}

// Call passes a script's command on to Redis, so that both sides see the same data.
func (c *comparison) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	var words []string
	for _, arg := range args {
		words = append(words, string(arg))
	}
	reply.Raw([]byte(c.ask(reply.Proto(), words...)))
	return nil
}

func (c *comparison) Failed(_, _ string) error               { return nil }
func (c *comparison) IsExtension(string) bool                { return false }
func (c *comparison) Allowed([][]byte) (allowed, known bool) { return true, true }
func (c *comparison) Log(int, string)                        {}

// batchSize is the number of programs in one script. They share the cost of the prelude.
const batchSize = 50

// differences runs the programs of count seeds and describes those whose results differ, until it
// has ten. The Engine runs the source that edit returns.
func (c *comparison) differences(first uint64, count int, edit func(string) string) (found []string) {
	for done := 0; done < count && len(found) < 10; done += batchSize {
		programs := make([]string, min(batchSize, count-done))
		for i := range programs {
			programs[i] = "run(function(...) " + generate(first+uint64(done+i)) + " end)\n"
		}
		body := strings.Join(programs, "") + "return results"
		want := c.split(c.ask(resp.RESP2, "EVAL", prelude+body, "0", "3", "010", "x"), len(programs))
		c.ask(resp.RESP2, "SCRIPT", "FLUSH")
		reply, err := run(c.t, c.engine, c, prelude+edit(body), "3", "010", "x")
		if err != nil {
			c.t.Fatalf("the batch from seed %d: %v", first+uint64(done), err)
		}
		for i, got := range c.split(reply, len(programs)) {
			if got != want[i] {
				found = append(found, fmt.Sprintf("seed %d:\n%s%s", first+uint64(done+i), programs[i], contrast(got, want[i])))
			}
		}
	}
	return found
}

// split returns the n elements of an array reply.
func (c *comparison) split(reply string, n int) []string {
	rest, ok := strings.CutPrefix(reply, fmt.Sprintf("*%d\r\n", n))
	if !ok {
		c.t.Fatalf("a batch of %d programs returned %.500q", n, reply)
	}
	r := bufio.NewReader(strings.NewReader(rest))
	elements := make([]string, n)
	for i := range elements {
		element, err := resptest.ReadRaw(r)
		if err != nil {
			c.t.Fatal(err)
		}
		elements[i] = element
	}
	return elements
}

// contrast shows two results around their first difference after the length of the record.
func contrast(got, want string) string {
	got, want = strings.SplitN(got, "\n", 3)[2], strings.SplitN(want, "\n", 3)[2]
	same := 0
	for same < min(len(got), len(want)) && got[same] == want[same] {
		same++
	}
	from := max(same-80, 0)
	return fmt.Sprintf("got   %.200q\nRedis %.200q", got[from:], want[from:])
}

// Generated programs give the same values and the same errors as on a real Redis.
func TestProgramsLikeRedis(t *testing.T) {
	for _, difference := range newComparison(t).differences(*firstSeed, *programCount, strings.Clone) {
		t.Error(difference)
	}
}

// The comparison notices an interpreter that is wrong in one construct. Each pair of texts imitates
// such a fault by an edit of the source.
func TestComparisonFindsFaults(t *testing.T) {
	c := newComparison(t)
	for _, fault := range [][2]string{
		{" and ", " or "}, {" <= ", " < "}, {"n, m = m, n;", "n = m m = n;"}, {"'010'", "'8'"}, {"ipairs(", "pairs("}, {"%f[", "["},
		{"cmsgpack.unpack_one", "cmsgpack.unpack"}, {"struct.pack('>", "struct.pack('<"},
		{"json.encode_sparse_array(true", "json.encode_sparse_array(false"}, {"redis.setresp(3)", "redis.setresp(2)"},
	} {
		edit := func(body string) string { return strings.ReplaceAll(body, fault[0], fault[1]) }
		seed := uint64(0)
		for seed < 5000 && len(c.differences(seed, batchSize, edit)) == 0 {
			seed += batchSize
		}
		if seed == 5000 {
			t.Errorf("no program notices %q in place of %q", fault[1], fault[0])
		}
	}
}
