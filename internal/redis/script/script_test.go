package script

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
)

// echo is a Host that returns a preset result, or the number of arguments.
type echo struct {
	reply string
	fail  error
	calls int
}

func (e *echo) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	if e.calls++; e.reply != "" {
		reply.Raw([]byte(e.reply))
	} else {
		reply.Int(int64(len(args)))
	}
	return e.fail
}

func (e *echo) Allowed([][]byte) (allowed, known bool) { return true, true }
func (e *echo) Failed(_, _ string) error               { return nil }
func (e *echo) IsExtension(command string) bool        { return command == "own" }
func (e *echo) Log(int, string)                        {}

func small() Limits {
	return Limits{Steps: 80_000, Time: time.Minute, MemoryBytes: 2 << 20, TotalBytes: 16 << 20, ReplyBytes: 1 << 20}
}

func engine(l Limits) *Engine { return New(Options{Limits: l, Now: time.Now, Version: "7.4.0"}) }

func run(t testing.TB, e *Engine, h Host, body string, args ...string) (string, error) {
	t.Helper()
	s, err := e.Compile(body)
	if err != nil {
		return "-" + err.Error(), nil
	}
	var argv [][]byte
	for _, a := range args {
		argv = append(argv, []byte(a))
	}
	var w resp.Writer
	err = e.Run(context.Background(), s, h, nil, argv, &w)
	if errors.Is(err, ErrRounded) {
		err = e.RunExact(context.Background(), s, h, nil, argv, &w)
	}
	return string(w.Bytes()), err
}

// A script that exceeds a limit is stopped, cannot catch the error, and leaves the engine usable.
func TestLimits(t *testing.T) {
	e := engine(small())
	for name, body := range map[string]string{
		"loop":              "while true do end",
		"repeat":            "repeat until false",
		"caught loop":       "while true do pcall(function() while true do end end) end",
		"xpcall":            "while true do xpcall(function() while true do end end, function() while true do end end) end",
		"coroutine":         "coroutine.wrap(function() while true do end end)()",
		"resumed":           "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
		"coroutines":        "local t={} while true do t[#t+1]=coroutine.create(function() coroutine.yield() end) coroutine.resume(t[#t]) end",
		"rep":               "return ('x'):rep(1e9)",
		"rep of all":        "return ('x'):rep(2^31-1)",
		"tail calls":        "local function f() return f() end f()",
		"deep calls":        "local function f() return " + strings.Repeat("1+(", 90) + "f()" + strings.Repeat(")", 90) + " end f()",
		"long chain":        "local a=1 return " + strings.Repeat("a+", 50_000) + "a",
		"long condition":    "local a=1 while " + strings.Repeat("a+", 1000) + "a do end",
		"growing varargs":   "local function f(...) return f(1, ...) end f()",
		"shift":             "table.insert({}, -2^31, 1)",
		"removed keys":      "local t={} for i=1,5000 do t[i]=i end for i=1,4999 do t[i]=nil end for i=1,1000 do next(t) end",
		"json instances":    "local t={} while true do t[#t+1]=cjson.new() end",
		"padding":           "local t={} while true do t[#t+1]=struct.pack('!32bi32',1,1) end",
		"double":            "local s='x' while true do s=s..s end",
		"concat":            "local t={} for i=1,1e6 do t[i]='xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx'..i end return table.concat(t)",
		"fields":            "local t={} local i=0 while true do i=i+1 t['k'..i]=i end",
		"array":             "local t={} while true do t[#t+1]=1 end",
		"tables":            "local t={} while true do t={t} end",
		"closures":          "local t={} while true do t[#t+1]=function() return t end end",
		"newindex":          "local big={} local t=setmetatable({},{__newindex=big}) for i=1,1e6 do t['k'..i]=i end",
		"tostring":          "local t={} for i=1,1e7 do t[i]=tostring(i) end",
		"gsub":              "local s=('x'):rep(1e5) while true do s=s:gsub('x','xx') end",
		"gsub grows":        "return (('x'):rep(1e5):gsub('x',('y'):rep(1e4)))",
		"pattern":           "return (('a'):rep(1e5)):find('.-.-.-.-.-.-b')",
		"pattern of stars":  "return (('a'):rep(3000)):match('a*a*a*a*a*a*a*b')",
		"balanced":          "return (('('):rep(1e5)):match('%b()%b()x')",
		"format":            "local s=('x'):rep(1e5) while true do s=s..string.format('%s',s) end",
		"sort":              "local t={} for i=1,5e4 do t[i]=i%7 end table.sort(t, function(a,b) return a<b end)",
		"unpack":            "local t={} for i=1,7000 do t[i]=i end while true do local a={unpack(t)} end",
		"varargs":           "local function f(...) return select('#',...) end local t={} for i=1,7000 do t[i]=i end while true do f(unpack(t)) end",
		"compare":           "local a,b=('x'):rep(1e6)..'a',('x'):rep(1e6)..'a' while true do local c = a==b end",
		"lookup":            "local k=('x'):rep(1e6) local t={} while true do local c=t[k] end",
		"json out":          "local t={} for i=1,1000 do t[i]='xxxxxxxxxxxxxxxxxxxxxxx' end while true do cjson.encode(t) end",
		"json in":           "return cjson.decode('['..('[],'):rep(1e5)..'1]')",
		"loadstring":        "while true do loadstring(('local x = 1 '):rep(100)) end",
		"load":              "load(function() return 'x = 1 ' end)",
		"calls":             "while true do redis.call('x') end",
		"sha":               "local s=('x'):rep(1e6) while true do redis.sha1hex(s) end",
		"error":             "local s,t=('x'):rep(1e5),{} for i=1,100 do t[i]=select(2,pcall(error,s)) end",
		"error of a thread": "local s,t=('x'):rep(1e5),{} for i=1,40 do t[i]=select(2,coroutine.resume(coroutine.create(function() error(s) end))) end",
		"long set":          "return ('x'):rep(50):find('%f['..('a'):rep(4e5)..']')",
		"long pattern":      "local p=('a'):rep(5e5) for i=1,200 do local n=('x'):find(p) end",
		"json of spaces":    "local s=(' '):rep(5e5) for i=1,200 do pcall(cjson.decode,s) end",
		"minus":             "local s=(' '):rep(5e5)..'1' for i=1,200 do local n=-s end",
		"zeros":             "return struct.size('i'..('0'):rep(1e5))",
		"length":            "local t={} t[20000]=1 t[20000]=nil while true do local n=#t end",
		"log":               "while true do redis.log(1,'x') end",
		"reply":             "local t={'xxxxxxxxxxxxxxxx'} for i=1,40 do t={t,t} end return t",
		"reply in itself":   "local t={} t[1]=t return t",
	} {
		t.Run(name, func(t *testing.T) {
			reply, err := run(t, e, &echo{}, body)
			if !errors.Is(err, ErrLimit) {
				t.Errorf("%.200q, %v", reply, err)
			}
			if e.UsedBytes() != 0 || e.Running() != 0 {
				t.Errorf("%d bytes are still granted to %d scripts", e.UsedBytes(), e.Running())
			}
		})
	}
	if reply, err := run(t, e, &echo{}, "return ARGV[1]", "fine"); reply != "$4\r\nfine\r\n" || err != nil {
		t.Errorf("afterwards: %q, %v", reply, err)
	}
}

// Limits that do not let a script keep growing raise errors that it can catch.
func TestCatchableLimits(t *testing.T) {
	e := engine(Limits{})
	for body, want := range map[string]string{
		"local function f() return 1+f() end return f()":                                                         "stack overflow",
		"local function f() f() end f()":                                                                         "stack overflow",
		"local function f() pcall(f) error('x') end f()":                                                         "x",
		"return (pcall(string.rep))":                                                                             "$-1",
		"local t=setmetatable({},{}) getmetatable(t).__index=t return t.x":                                       "loop in gettable",
		"local t=setmetatable({},{__index=function(t,k) return t[k] end}) return t.x":                            "stack overflow",
		"local s=('x'):rep(100) return s:find(('('):rep(40))":                                                    "too many captures",
		"return unpack({},1,1e7)":                                                                                "too many results",
		"return loadstring(('('):rep(5000)..'1'..(')'):rep(5000))":                                               "$-1",
		"return loadstring('return '..('{'):rep(5000)..('}'):rep(5000))":                                         "$-1",
		"local t={} for i=1,300 do t[i]='local a'..i..'=1' end return loadstring(table.concat(t,'\\n'))":         "$-1",
		"return coroutine.yield(1)":                                                                              "attempt to yield",
		"return string.format('%1000d',1)":                                                                       "invalid format",
		"return cjson.decode(('['):rep(5000))":                                                                   "too many nested",
		"local function f() coroutine.wrap(f)() end f()":                                                         "C stack overflow",
		"cjson.encode_max_depth(1e9) local t={} t[1]=t return cjson.encode(t)":                                   "excessive nesting",
		"cjson.decode_max_depth(1e9) return cjson.decode(('['):rep(1e6))":                                        "too many nested",
		"local t={} t[0/0]=1":                                                                                    "NaN",
		"local t={} t[nil]=1":                                                                                    "nil",
		"local co co=coroutine.create(function() return coroutine.resume(co) end) return {coroutine.resume(co)}": "running",
	} {
		reply, err := run(t, e, &echo{}, body)
		if err != nil || !strings.Contains(reply, want) {
			t.Errorf("%s\n  %.300q, %v; want %q", body, reply, err, want)
		}
	}
}

// Large scripts run, and those beyond the limits of Lua are rejected.
func TestLargeChunks(t *testing.T) {
	longtest.SkipIfShort(t)
	numbered := func(n int, format string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}
	for _, c := range []struct{ body, want string }{
		{"return #{" + numbered(100_000, "%d,") + "}", ":100000"},
		{"local x={} " + numbered(1000, "x[%d]=function() return "+numbered(20, "'%d'..")+"1 end ") + "return 1", ":1"},
		{"local a=1 return " + strings.Repeat("a+", 100_000) + "a", ":100001"},
		{"local t={} t.t=t return #t" + strings.Repeat(".t", 50_000), ":0"},
		{"local a=5000 if a<0 then " + numbered(10_000, "elseif a==%d then return a ") + "end", ":5000"},
		{"return " + strings.Repeat("1 ..", 1000) + "1", "too many syntax levels"},
		{numbered(201, "local a%d "), "more than 200 local variables"},
		{numbered(61, "local a%d ") + "return function() return {" + numbered(61, "a%d,") + "} end", "more than 60 upvalues"},
		{"local a " + strings.Repeat("a,", 1000) + "a=1", "more than 200 variables in assignment"},
	} {
		if reply, err := run(t, engine(Limits{ScriptBytes: 1 << 20}), &echo{}, c.body); err != nil || !strings.Contains(reply, c.want) {
			t.Errorf("%.40s...: %.200q, %v; want %q", c.body, reply, err, c.want)
		}
	}
}

// A big number with very many digits is not parsed, which would take quadratic time.
func TestLargeBigNumber(t *testing.T) {
	began := time.Now()
	reply, err := run(t, engine(Limits{}), &echo{}, "return {big_number=('9'):rep(3e6)}")
	if took := time.Since(began); err != nil || !strings.HasPrefix(reply, "$3000000\r\n") || took > 10*time.Second {
		t.Errorf("%.50q, %v after %v", reply, err, took)
	}
}

// A script sees no state of an earlier script on the same VM.
func TestRunsAreIsolated(t *testing.T) {
	e := engine(Limits{})
	for _, body := range []string{
		"KEYS.x=1 ARGV.x=1 KEYS[1]='left' return 1", "math.randomseed(5) return 1", "redis.setresp(3) return 1",
		"local c=coroutine.create(function() coroutine.yield() end) coroutine.resume(c) return 1",
		"pcall(function() string.x=1 end) pcall(rawset,_G,'x',1) return 1", "return {1,2,{3}}",
		"cjson.encode_number_precision(1) return 1", "pcall(table.insert,string,1) pcall(setmetatable,string,{}) return 1",
	} {
		before, _ := run(t, e, &echo{}, "return cjson.encode(math.random())")
		if reply, err := run(t, e, &echo{}, body); err != nil || reply[0] == '-' {
			t.Fatalf("%s: %q, %v", body, reply, err)
		}
		if after, _ := run(t, e, &echo{}, "return cjson.encode(math.random())"); after != before {
			t.Errorf("after %s the random numbers differ", body)
		}
		reply, err := run(t, e, &echo{}, "local n=0 for k in pairs(_G) do n=n+1 end return {#KEYS,#ARGV,tostring(KEYS.x),tostring(rawget(string,'x')),tostring(rawget(_G,'x')),true,tostring(coroutine.running())}")
		if want := "*7\r\n:0\r\n:0\r\n$3\r\nnil\r\n$3\r\nnil\r\n$3\r\nnil\r\n:1\r\n$3\r\nnil\r\n"; reply != want || err != nil {
			t.Errorf("after %s: %q, %v", body, reply, err)
		}
	}
}

// A script cannot catch an error that aborts its transaction.
func TestHostErrorIsFatal(t *testing.T) {
	boom := errors.New("boom")
	for _, body := range []string{
		"return redis.call('x')", "return redis.pcall('x')", "pcall(redis.call,'x') return 1",
		"while true do pcall(redis.pcall,'x') end", "coroutine.resume(coroutine.create(function() redis.call('x') end)) return 1",
		"xpcall(function() redis.call('x') end, function() return 1 end) return 1", "('x'):gsub('x',function() redis.call('x') end) return 1",
	} {
		h := &echo{fail: boom, reply: "+OK\r\n"}
		if reply, err := run(t, engine(Limits{}), h, body); err != boom || reply != "" || h.calls != 1 {
			t.Errorf("%s: %q, %v after %d calls", body, reply, err, h.calls)
		}
	}
}

// The memory limit applies to all running scripts together.
func TestTotalMemory(t *testing.T) {
	e := engine(Limits{MemoryBytes: 8 << 20, TotalBytes: 3 << 20})
	h := &nested{t: t, e: e}
	if _, err := run(t, e, h, "local s=('x'):rep(2e6) redis.call('x') return 1"); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(h.err, ErrLimit) || !strings.Contains(h.err.Error(), "scripts-memory-bytes-max") {
		t.Errorf("the second script ended with %v", h.err)
	}
}

// nested runs a second script while the first is inside a command.
type nested struct {
	echo
	t   *testing.T
	e   *Engine
	err error
}

func (n *nested) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	_, n.err = run(n.t, n.e, &n.echo, "return #('x'):rep(2e6)")
	return n.echo.Call(args, reply, unused)
}

// slow is a Host whose commands advance a clock.
type slow struct {
	echo
	clock time.Time
	each  time.Duration
}

func (s *slow) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	s.clock = s.clock.Add(s.each)
	return s.echo.Call(args, reply, unused)
}

func TestCommandsUseStepsInsteadOfTime(t *testing.T) {
	h := &slow{each: 200 * time.Microsecond}
	e := New(Options{Now: func() time.Time { return h.clock }})
	got, err := run(t, e, h, "for i = 1, 100000 do redis.call('x') end return 1")
	if got != ":1\r\n" {
		t.Errorf("20 seconds of commands: %q, %v", got, err)
	}
	h.each = time.Hour
	got, err = run(t, e, h, "for i = 1, 15 do redis.call('x') end return 1")
	if got != ":1\r\n" {
		t.Errorf("a few commands that wait very long: %q, %v", got, err)
	}
	h.each, h.calls = time.Second, 0
	_, err = run(t, e, h, "while true do redis.pcall('x') end")
	if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "script-steps-max") || h.calls > 51 {
		t.Errorf("a loop of expensive commands ended after %d calls with %v", h.calls, err)
	}
}

// On a busy machine, the Lua code between 100,000 commands takes more than the time limit in all.
func TestLoopOfCommandsOnABusyMachine(t *testing.T) {
	clock := time.Unix(0, 0)
	e := New(Options{Now: func() time.Time {
		clock = clock.Add(30 * time.Microsecond)
		return clock
	}})
	_, err := run(t, e, &echo{}, "for i = 1, 100000 do redis.call('x') end")
	if err != nil {
		t.Error(err)
	}
}

func TestLargeReplyPaysForSlowCommands(t *testing.T) {
	h := &slow{each: 100 * time.Millisecond}
	h.reply = "$100000\r\n" + strings.Repeat("x", 1e5) + "\r\n"
	e := New(Options{Limits: Limits{Steps: 500_000, MemoryBytes: 1 << 20}, Now: func() time.Time { return h.clock }})
	_, err := run(t, e, h, "for i = 1, 40 do redis.call('x') end")
	if err != nil {
		t.Errorf("four seconds for four megabytes: %v", err)
	}
	_, err = run(t, e, h, "for i = 1, 200 do redis.call('x') end")
	if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "script-steps-max") {
		t.Errorf("replies beyond the allowance still paid for their commands: %v", err)
	}
	_, err = run(t, e, h, "redis.call('x') while true do end")
	if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "script-steps-max") {
		t.Errorf("an endless loop after a large reply ended with %v", err)
	}
}

func TestArgumentsAreChargedOnlyDuringTheirCall(t *testing.T) {
	e := New(Options{Limits: Limits{MemoryBytes: 1 << 20}, Now: func() time.Time { return time.Time{} }})
	const job = "local job = ('x'):rep(300000) "
	got, err := run(t, e, &echo{}, job+"for i = 1, 100 do redis.call('x', job) end return 1")
	if got != ":1\r\n" {
		t.Errorf("many calls: %q, %v", got, err)
	}
	_, err = run(t, e, &echo{}, job+"redis.call('x', job, job, job)")
	if !errors.Is(err, ErrLimit) {
		t.Errorf("one large call ended with %v", err)
	}
}

func TestRepliesHaveAnAllowanceOfTheirOwn(t *testing.T) {
	e := New(Options{Limits: Limits{MemoryBytes: 1 << 20}, Now: func() time.Time { return time.Time{} }})
	h := &echo{reply: "$1000000\r\n" + strings.Repeat("x", 1e6) + "\r\n"}
	for source, fits := range map[string]bool{
		"local t = {} for i = 1, 4 do t[i] = redis.call('x') end return #('x'):rep(500000)": true,
		"for i = 1, 60 do local s = redis.call('x') end":                                    true,
		"return {redis.call('x'), redis.call('x'), redis.call('x')}":                        true,
		"local t = {} for i = 1, 6 do t[i] = redis.call('x') end":                           false,
		"redis.call('x') return #('x'):rep(1100000)":                                        false,
	} {
		_, err := run(t, e, h, source)
		if errors.Is(err, ErrLimit) == fits {
			t.Errorf("%s: %v", source, err)
		}
	}
}

// A node that is starved of CPU runs a script in short bursts. The pauses between them do not count.
func TestPausesAreNotRunTime(t *testing.T) {
	for _, pauseEvery := range []int{1, 20} {
		clock, reads := time.Unix(0, 0), 0
		e := New(Options{Now: func() time.Time {
			reads++
			clock = clock.Add(100 * time.Microsecond)
			if reads%pauseEvery == 0 {
				clock = clock.Add(5 * time.Second)
			}
			return clock
		}})
		got, err := run(t, e, &echo{}, "local n = 0 for i = 1, 300000 do n = n + 1 end redis.call('x') return n")
		if got != ":300000\r\n" {
			t.Errorf("a pause at every %d readings of the clock: %q, %v", pauseEvery, got, err)
		}
		_, err = run(t, e, &echo{}, "while true do end")
		if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "script-time-ms-max") {
			t.Errorf("an endless script ended with %v", err)
		}
	}
}

func TestTimeAndKill(t *testing.T) {
	clock := time.Unix(0, 0)
	e := New(Options{Limits: Limits{Time: time.Second}, Now: func() time.Time {
		clock = clock.Add(100 * time.Millisecond)
		return clock
	}})
	if _, err := run(t, e, &echo{}, "while true do end"); !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "script-time-ms-max") {
		t.Errorf("an endless script ended with %v", err)
	}
	if e.Kill() {
		t.Error("Kill reported a script, but none was running")
	}
	e = engine(Limits{Steps: 1 << 60, Time: time.Hour})
	ended := make(chan error)
	go func() {
		s, _ := e.Compile("redis.call('x') while true do end")
		var w resp.Writer
		ended <- e.Run(context.Background(), s, &echo{}, nil, nil, &w)
	}()
	for !e.Kill() {
		time.Sleep(0)
	}
	for {
		select {
		case err := <-ended:
			if !errors.Is(err, ErrKilled) {
				t.Error(err)
			}
			return
		default:
			e.Kill()
		}
	}
}

// FuzzScript checks that no source crashes the process or escapes the limits, and that each run
// yields exactly one reply or an error.
func FuzzScript(f *testing.F) {
	for _, body := range []string{
		"return redis.call('get',KEYS[1])", "return {1,{2},{ok='x'},{err='y'}}", "local t={} for i=1,10 do t[i]=i..'x' end return t",
		"return cjson.encode(cjson.decode('{\"a\":[1,2,{}]}'))", "return ('abc'):gsub('%w','%0%0')", "return string.format('%5.2f|%q',1.5,'x')",
		"local f=coroutine.wrap(function() coroutine.yield(1) end) return {f(),f()}", "return pcall(error,{1})", "local a,b=1,2 a,b=b,a return a",
		"return {coroutine.resume(coroutine.create(function() return pcall(coroutine.yield) end))}", "return select('#',unpack({1,nil,3}))",
		"table.sort({3,1,2},function(a,b) return true end)", "return load(function() return nil end)", "#!lua flags=no-writes\nreturn 1",
		"return setmetatable({},{__index=function(t,k) error(k) end}).x", "return bit.tohex(-1,-8)", "return tostring(-0/0)..1e300*1e300",
	} {
		f.Add(body)
	}
	e := engine(Limits{ScriptBytes: 4096, Steps: 20_000, Time: 10 * time.Second, MemoryBytes: 1 << 20, ReplyBytes: 1 << 16})
	f.Fuzz(func(t *testing.T, body string) {
		reply, err := run(t, e, &echo{reply: "*2\r\n+OK\r\n$1\r\nx\r\n"}, body, "arg")
		if (err == nil) != (len(reply) > 3) {
			t.Errorf("%q and %v", reply, err)
		}
		if err != nil && !errors.Is(err, ErrLimit) {
			t.Error(err)
		}
		if e.UsedBytes() != 0 {
			t.Error("memory is still granted")
		}
		if after, err := run(t, e, &echo{}, "return redis.call('a','b')"); after != ":2\r\n" || err != nil {
			t.Errorf("the next script: %q, %v", after, err)
		}
	})
}

// Packing and unpacking respect the limits, and a large declared length allocates nothing.
func TestPackingIsBounded(t *testing.T) {
	for _, body := range []string{
		"local t = {} for i = 1, 1000 do t[i] = string.rep('x', 100) end local all = {} for i = 1, 1e9 do all[i] = cmsgpack.pack(t) end",
		"local s = string.rep('\\144', 1e5) local all = {} for i = 1, 1e9 do all[i] = cmsgpack.unpack('\\221' .. s) end",
		"local s = string.rep('x', 1000) local all = {} for i = 1, 1e9 do all[i] = struct.pack('s', s) end",
		"local f = string.rep('b', 7000) while true do struct.unpack(f, string.rep('x', 7000)) end",
		"local s = '' for i = 1, 20 do s = s .. struct.pack('i', i) end while true do struct.size(string.rep('i', 500)) end",
	} {
		if _, err := run(t, engine(small()), &echo{}, body); !errors.Is(err, ErrLimit) {
			t.Errorf("%s: %v", body, err)
		}
	}
	for _, body := range []string{
		"return cmsgpack.unpack('\\221\\223')",
		"return cmsgpack.unpack('\\221\\223\\1')",
		"return cmsgpack.unpack('\\221\\255\\255\\255\\255')",
		"return cmsgpack.unpack(string.rep('\\145', 5000))",
		"return cmsgpack.unpack(string.rep('\\1', 60000))",
		"return struct.unpack('c2000000000', 'x')",
		"return struct.unpack('dc0', struct.pack('d', -1) .. 'x')",
		"return struct.unpack('dc0', struct.pack('d', 0/0) .. 'x')",
		"return struct.unpack('dc0', struct.pack('d', 1e300) .. 'x')",
		"return struct.pack('!1073741824i32', 1)",
		"return cmsgpack.unpack('\\130\\203\\127\\248\\0\\0\\0\\0\\0\\0\\1\\1')",
	} {
		if reply, err := run(t, engine(small()), &echo{}, body); errors.Is(err, ErrLimit) {
			t.Errorf("%s: %s, %v", body, reply, err)
		}
	}
}

// useChecker is a Host whose commands are named "used" or "unused".
type useChecker struct {
	echo
	wrong bool
}

func (u *useChecker) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	u.wrong = u.wrong || unused != (string(args[0]) == "unused")
	return u.echo.Call(args, reply, unused)
}

func TestHostLearnsOfUnusedReplies(t *testing.T) {
	for _, body := range []string{
		"redis.call('unused') return redis.call('used')",
		"redis.pcall('unused', redis.call('used'))",
		"local call = redis.call call('unused') local n = call('used')",
		"local function f() local n = redis.call('used') redis.call('unused') end f()",
		"string.gsub('used used', '%a+', redis.call)",
		"pcall(function() redis.call('unused') error('x') end) return redis.call('used')",
		"local function f() redis.call('unused') return redis.call('used') end return f()",
		"local f = coroutine.wrap(function() coroutine.yield() return redis.call('used') end) f() redis.call('unused', f())",
	} {
		h := &useChecker{}
		got, err := run(t, engine(small()), h, body)
		if err != nil || h.wrong || h.calls != 2 {
			t.Errorf("%s: %q, %v, %+v", body, got, err, h)
		}
	}
}
