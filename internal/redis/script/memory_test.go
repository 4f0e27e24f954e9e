package script

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

// oneMiB returns an engine that limits a script to 1 MiB, and has no time limit.
func oneMiB() *Engine {
	return New(Options{Limits: Limits{MemoryBytes: 1 << 20}, Now: func() time.Time { return time.Time{} }})
}

// defineBig defines a function that returns a new string of a tenth of a MiB.
const defineBig = "local function big() return ('x'):rep(100000) end "

func TestGarbageIsNotMemoryInUse(t *testing.T) {
	e := oneMiB()
	for name, body := range map[string]string{
		"concatenation":  "local s = '' for i = 1, 1000 do s = s .. 'an identifier,' end",
		"tables":         "for i = 1, 20000 do local t = {i, name = 'n' .. i} t.self = t end",
		"closures":       "for i = 1, 30000 do local f = function() return i end end",
		"removed keys":   "local t = {} for i = 1, 20000 do t['k' .. i] = i t['k' .. i - 5] = nil end",
		"previous turn":  "for i = 1, 3 do local s = ('x'):rep(700000) end",
		"ended scope":    "do local a, s = 1, ('x'):rep(700000) end local n = #('y'):rep(700000)",
		"returned call":  "local function f() local a, b, s = 1, 2, ('x'):rep(700000) end f() f()",
		"shared string":  "local s, t = big(), {} for i = 1, 1000 do t[i] = s:sub(i) end for i = 1, 30 do big() end",
		"short constant": "local t = {} for i = 1, 30000 do t[i] = 'the same short string' end for i = 1, 30 do big() end",
		"prefixes":       "local t = {} for i = 1, 30 do t[i] = big():sub(1, 100) end",
		"json":           "for i = 1, 30 do cjson.decode(cjson.encode({big()})) end",
		"growing buffer": "local s = big() table.concat({s, s, s, s, s, s, s})",
		"captures":       "big():gsub('.', function() return '' end)",
		"errors":         "for i = 1, 30 do pcall(error, big()) end",
		"chunks":         "for i = 1, 100 do loadstring(('x = 1 '):rep(100)) end",
		"iterators":      "for i = 1, 30 do big():gmatch('x')() end",
		"sorts":          "local t = {} for i = 1, 1000 do t[i] = i end for i = 1, 50 do table.sort(t) end",
		"ended threads":  "for i = 1, 300 do coroutine.wrap(function() end)() end",
		"idle threads":   "for i = 1, 300 do coroutine.wrap(function(s) coroutine.yield() end)(big()) end",
		"deep recursion": "local function f(n) return n > 0 and f(n - 1) or 0 end f(400) local s = ('x'):rep(800000)",
	} {
		got, err := run(t, e, &echo{}, defineBig+body+" return 1")
		if got != ":1\r\n" || e.UsedBytes() != 0 {
			t.Errorf("%s: %q, %v; %d bytes are still granted", name, got, err, e.UsedBytes())
		}
	}
}

// Each statement keeps a large value in one place while it calls f, which repeats the statement.
func TestEveryHolderOfAValueCounts(t *testing.T) {
	e := oneMiB()
	for name, holds := range map[string]string{
		"local":          "local s = big() f()",
		"array":          "local t = {big()} f()",
		"key":            "local t = {[big()] = 1} f()",
		"field":          "local t = {x = big()} f()",
		"metatable":      "local t = setmetatable({}, {big()}) f()",
		"argument list":  "ARGV[#ARGV + 1] = big() f()",
		"upvalue":        "local g = holder() f()",
		"captured local": "local s = big() type(function() return s end) f()",
		"varargs":        "local function g(...) f() end g(big())",
		"left operand":   "local b = big() == f()",
		"stored into":    "({big()})[f()] = 1",
		"stored key":     "local t = {} t[big()] = f()",
		"constructor":    "local t = {a = big(), b = f()}",
		"key in one":     "local t = {[big()] = f()}",
		"loop bound":     "for i = big(), f() do end",
		"loop state":     "for k in function() return 1 end, big() do f() end",
		"loop iterator":  "for k in holder() do k = nil f() end",
		"loop control":   "for k in big do k = nil f() end",
		"method object":  "setmetatable({big()}, {__index = function(t) t = nil f() end}):m()",
		"sorted copy":    "local t = {big(), 1} table.sort(t, function(a, b) a, b, t[1] = nil f() end)",
		"error handler":  "xpcall(f, holder())",
		"caught error":   "pcall(error, setmetatable({big()}, {__index = function(t) t = nil f() end}))",
		"gsub result":    "('ab'):gsub('.', function(c) return c == 'a' and big() or f() end)",
		"chunk name":     "load(f, big())",
		"chunk":          "local g = loadstring('return function() end' .. (' '):rep(1600))() f()",
		"gmatch":         "local g = big():gmatch('x') f()",
		"suspended":      "local g = coroutine.wrap(function(s) coroutine.yield() end) g(big()) f()",
		"resumer":        "coroutine.wrap(function(s) f() end)(big())",
	} {
		const helpers = "local function holder() local s = big() return function() return s end end local depth = 0 "
		got, err := run(t, e, &echo{}, defineBig+helpers+"local function f() depth = depth + 1 if depth > 20 then error('survived') end "+holds+" end f()")
		if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "script-memory-bytes-max") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// heapProbe is a Host that records the size of the Go heap and the number of goroutines.
type heapProbe struct {
	echo
	heap, goroutines []int
}

func (p *heapProbe) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	p.heap, p.goroutines = append(p.heap, int(stats.HeapAlloc)), append(p.goroutines, runtime.NumGoroutine())
	return p.echo.Call(args, reply, unused)
}

// What does not count must really be free.
func TestGarbageIsFreed(t *testing.T) {
	for _, keeps := range []string{
		"big():sub(1, 100)", "big():match('^x')", "cjson.decode('[\"a\",\"' .. big() .. '\"]')[1]", "(struct.unpack('c9', big()))",
		"(cmsgpack.unpack(cmsgpack.pack('abc', big())))", "coroutine.wrap(function(s) coroutine.yield(1) end)(big())",
	} {
		p := &heapProbe{}
		_, err := run(t, oneMiB(), p, defineBig+"redis.call('x') local t = {} for i = 1, 100 do t[i] = "+keeps+" end redis.call('x')")
		if err != nil || p.heap[1]-p.heap[0] > 4<<20 || p.goroutines[1]-p.goroutines[0] > 30 {
			t.Errorf("%s: %v, heap %v, goroutines %v", keeps, err, p.heap, p.goroutines)
		}
	}
}

// eager is a lua.Meter that measures at every allocation.
type eager struct {
	unmetered
	state *lua.State
}

func (e eager) Allocate(int) error {
	e.state.Measure()
	return nil
}

func TestMeasuringChangesNoValue(t *testing.T) {
	const body = `
		local function counter()
			local co = coroutine.wrap(function(...)
				local n = select('#', ...)
				while true do n = n + select('#', coroutine.yield(n, unpack({}, 1, 300))) end
			end)
			co(unpack({}, 1, 100))
			return co
		end
		local all, sum = {}, 0
		for i = 1, 20 do
			all[i] = counter()
			all['k' .. i] = {counter(), counter()}
			counter()
		end
		for i = 1, 20 do sum = sum + all[i](unpack({}, 1, 1000)) + all['k' .. i][2](1) end
		return sum`
	m := newMachine(engine(Limits{}))
	s, err := m.engine.Compile(body)
	if err != nil {
		t.Fatal(err)
	}
	var sum lua.Value
	err = m.state.Run(eager{state: m.state}, func(th *lua.Thread) { sum = th.Apply(lua.Load(s.proto, 0)) })
	if err != nil || sum != lua.Number(20*(1100+101)) {
		t.Errorf("%v, %v", sum, err)
	}
}

// counting is a lua.Meter that adds up the allocations of a run and the cost of its measurements.
type counting struct {
	*budget
	allocated, visited int64
}

func (c *counting) Allocate(n int) error {
	err := c.budget.Allocate(n)
	c.allocated += int64(n)
	if c.fresh == 0 {
		c.visited += c.visits
	}
	return err
}

// A script that stays just below its limit does not measure at every allocation.
func TestMeasuringIsAmortized(t *testing.T) {
	m := newMachine(oneMiB())
	m.begin(t.Context(), &echo{})
	defer m.end()
	s, err := m.engine.Compile("local t = {} for i = 1, 32768 do t[i] = i end local s = ('x'):rep(240000) for i = 1, 20000 do local g = {} end")
	if err != nil {
		t.Fatal(err)
	}
	c := &counting{budget: &m.budget}
	err = m.state.Run(c, func(th *lua.Thread) { th.Apply(lua.Load(s.proto, 0)) })
	if err != nil || c.visited == 0 || c.visited > c.allocated {
		t.Errorf("%v after %d visits for %d bytes", err, c.visited, c.allocated)
	}
}

func TestGarbageLeavesRoomForOtherScripts(t *testing.T) {
	e := engine(Limits{MemoryBytes: 8 << 20, TotalBytes: 4 << 20, Time: time.Hour})
	h := &nested{t: t, e: e}
	_, err := run(t, e, h, defineBig+"for i = 1, 38 do big() end redis.call('x')")
	if err != nil || h.err != nil {
		t.Errorf("the scripts ended with %v and %v", err, h.err)
	}
	// Neither a later allocation nor the reply fails because of the script's own garbage.
	for _, body := range []string{"('x'):rep(1e6):len() return #('x'):rep(3.5e6)", "('x'):rep(3e6):len() return ('x'):rep(1.9e6)"} {
		_, err = run(t, e, &echo{}, body)
		if err != nil {
			t.Errorf("%s: %v", body, err)
		}
	}
}
