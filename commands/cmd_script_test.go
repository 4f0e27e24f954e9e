package commands

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/redis/script"
)

// TestScriptsLikeRedis checks that Lua scripts return the same bytes as on a real Redis.
func TestScriptsLikeRedis(t *testing.T) {
	addr := scripttest.Redis(t)
	redis := scripttest.Dial(t, addr)
	f := newFake(time.Now)
	o := realTimeOptions(f, f)
	o.Scripts.Limits.Time = time.Minute
	h := NewHandler(o)
	c := &client{s: h.Open(command.Conn{ID: 1})}
	n := scripttest.Compare(t, scripttest.Load(t, "testdata/scripting.script"), redis, c.call)
	if n < 400 {
		t.Errorf("only %d commands were compared", n)
	}
}

// Typical lock scripts work, and a loaded script runs by its digest, also inside MULTI.
func TestLockScripts(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	const release = `return ARGV[1] == redis.call('GET', KEYS[1]) and redis.call('DEL', KEYS[1]) or 0`
	const extend = `return ARGV[1] == redis.call('GET', KEYS[1]) and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0`
	const obtain = `return redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2], 'NX') and redis.status_reply('OK')`
	const notify = `redis.call('set', KEYS[1], '1') return redis.call('publish', KEYS[2], ARGV[1])`
	steps := []struct {
		args []string
		want string
	}{
		{[]string{"EVAL", obtain, "1", "l", "me", "1000"}, "+OK\r\n"},
		{[]string{"EVAL", obtain, "1", "l", "other", "1000"}, "$-1\r\n"},
		{[]string{"EVAL", extend, "1", "l", "other", "5000"}, ":0\r\n"},
		{[]string{"EVAL", extend, "1", "l", "me", "5000"}, ":1\r\n"},
		{[]string{"PTTL", "l"}, ":5000\r\n"},
		{[]string{"EVALSHA", script.SHA(release), "1", "l", "me"}, "-" + script.ErrNoScript.Error() + "\r\n"},
		{[]string{"SCRIPT", "LOAD", release}, "$40\r\n" + script.SHA(release) + "\r\n"},
		{[]string{"EVALSHA", script.SHA(release), "1", "l", "other"}, ":0\r\n"},
		{[]string{"MULTI"}, "+OK\r\n"},
		{[]string{"EVALSHA", script.SHA(release), "1", "l", "me"}, "+QUEUED\r\n"},
		{[]string{"EVALSHA", script.SHA(release), "1", "l", "me"}, "+QUEUED\r\n"},
		{[]string{"EXEC"}, "*2\r\n:1\r\n:0\r\n"},
		{[]string{"EVAL", notify, "2", "k", "channel", "m"}, ":0\r\n"},
	}
	for _, s := range steps {
		if got := c.send(s.args); got != s.want {
			t.Errorf("%q: %q, want %q", s.args, got, s.want)
		}
	}
}

// Kahuna's own commands make a script's integers exact, and Redis's commands do not.
func TestScriptsKeepIntegersExact(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	c.do(t, "SEQCREATE small START 257015019433985")
	c.do(t, "SEQCREATE large START 9007199254740993")
	for _, step := range [][2]string{
		{"return 'id:' .. redis.call('SEQNEXT', 'small')", "id:257015019433985"},
		{"return 'id:' .. redis.call('INCRBY', 'n', 257015019433985)", "id:2.5701501943398e+14"},
		{"return 'id:' .. redis.call('SEQNEXT', 'large')", "id:9007199254740993"},
		{"redis.call('SET', 'k', 1) return redis.call('SEQNEXT', 'large') + 1", ":9007199254740995"},
	} {
		if got := c.send([]string{"EVAL", step[0], "0"}); !strings.Contains(got, step[1]) {
			t.Errorf("%s: %q, want %q", step[0], got, step[1])
		}
	}
}

// Row.Since decides whether a script follows Redis's rules for numbers.
func TestExtensionsAreTheCommandsThatRedisLacks(t *testing.T) {
	redis := scripttest.Dial(t, scripttest.Redis(t))
	for _, row := range Rows() {
		info, err := redis([]string{"COMMAND", "INFO", row.Name})
		if err != nil {
			t.Fatal(err)
		}
		inRedis := strings.Contains(info, row.Name)
		recent := row.Since >= "7.2" // The installed Redis may be 7.0.
		if inRedis != (row.Since != "") && !recent {
			t.Errorf("%s: Since is %q, but whether Redis has the command is %v", row.Name, row.Since, inRedis)
		}
	}
}

// The script cache is bounded. An evicted script that the store lacks is not found.
func TestScriptMemory(t *testing.T) {
	r := newFixture(command.Limits{})
	r.scripts = script.NewCache(r.lua, emptyScriptStore{}, 20_000)
	c := r.client(1, 2)
	for i := range 100 {
		c.send([]string{"SCRIPT", "LOAD", fmt.Sprint("return ", i)})
	}
	if n, bytes := r.scripts.Size(); n == 0 || n > 40 || bytes > 20_000 {
		t.Errorf("%d scripts with %d bytes are held", n, bytes)
	}
	if got := c.send([]string{"EVALSHA", script.SHA("return 99"), "0"}); got != ":99\r\n" {
		t.Errorf("the newest: %q", got)
	}
	if got := c.send([]string{"EVALSHA", script.SHA("return 0"), "0"}); got != "-"+script.ErrNoScript.Error()+"\r\n" {
		t.Errorf("the oldest: %q", got)
	}
}

// BenchmarkEvalSHA measures the overhead of a script that releases a free lock on the fake backend.
func BenchmarkEvalSHA(b *testing.B) {
	c := newFixture(command.Limits{}).client(1, 2)
	const release = `return ARGV[1] == redis.call('GET', KEYS[1]) and redis.call('DEL', KEYS[1]) or 0`
	c.send([]string{"SCRIPT", "LOAD", release})
	line := []string{"EVALSHA", script.SHA(release), "1", "l", "me"}
	b.ReportAllocs()
	for b.Loop() {
		c.send(line)
	}
}
