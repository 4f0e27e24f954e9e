package script

import (
	"strings"
	"testing"
)

// These results are those of Redis 7.0, except where Lua leaves them open. Unlike
// TestProgramsLikeRedis, the test needs no server.
func TestResults(t *testing.T) {
	e := engine(Limits{})
	for body, want := range map[string]string{
		// assignments
		"local a, b = 1, 2 a, b = b, a return a, b":                                                 "2 1",
		"local ok = true ok = redis.call('get', 'k') and true return ok":                            "false",
		"local n, t = 7, {} n = t.a and t.a.b return n":                                             "nil",
		"local t, i = {}, 1 t[i], i = i, 5 return t[1], i":                                          "1 5",
		"local function f(id, key) local ttl = 6 key = 'u:' .. id return key, ttl end return f(7)":  "u:7 6",
		"local n = 1 local function add() n = n + 1 end pcall(error) add() return n":                "2",
		"local n = 1 local function add() n = n + 1 return 0 end return n + add()":                  "2",
		"local f = {} for i = 1, 2 do f[i] = function() return i end end return f[1](), f[2]()":     "1 2",
		"local function f(n) if n == 0 then return 'end' end return f(n - 1) end return f(100000)":  "end",
		"local function f(n) if n == 0 then return 0 end return 1 + f(n - 1) end return (f(15000))": "15000",

		// goto, which Redis does not have
		"local n = 0 for i = 1, 5 do if i % 2 == 0 then goto next end local d = i n = n + d ::next:: end return n":                         "9",
		"local f, i = {}, 1 ::top:: local v = i f[i] = function() return v end i = i + 1 if i < 3 then goto top end return f[1](), f[2]()": "1 2",
		"for i = 1, 3 do while true do goto out end end do return 1 end ::out:: local goto = 2 return goto":                                "2",
		"return select(2, loadstring('goto l local x ::l:: x = 1', '=c'))":                                                                 "c:1: goto jumps into the scope of a local variable near 'l'",
		"return select(2, loadstring('::l:: local f = function() goto l end', '=c'))":                                                      "c:1: no visible label for goto near 'l'",

		// coercions
		"local n = 0 for i = 1, ARGV[1] do n = n + i end return n":          "6",
		"return '010' + 1, -'010', '0x10' * 1, '1e1' / 4, 010":              "11 -10 16 2.5 10",
		"return tonumber('0b1'), tonumber('1_0'), tonumber('0x1p4')":        "nil nil 16",
		"return math.floor(math.log10(1e15)), 10^33 == 1e33, 10^-5 == 1e-5": "15 true true",

		// tables
		"local t = {'a', ttl = redis.call('get', 'k')} return #t":                          "1",
		"local t = {" + strings.Repeat("1, ", 50) + "unpack({7, 8})} return #t, t[1]":      "52 1",
		"local t = {} t[42] = 1 return #t, #{1, nil, 3}, #{1, nil, 3, nil}":                "0 3 1",
		"return #setmetatable({}, {__len = function() return 5 end})":                      "0",
		"local t = {} t[3], t[1], t[2] = 1, 1, 1 return next(t), next(t, 1), (next(t, 2))": "1 2 3",

		// results that Lua leaves open, as documented
		"local t = {z = 1, 'v', a = 2} t.m = 3 return cjson.encode(t)":                                       `{"1":"v","z":1,"a":2,"m":3}`,
		"local t = {'bb', 'c', 'aa', 'a'} table.sort(t, function(a, b) return #a < #b end) return unpack(t)": "c a bb aa",

		// libraries
		"cjson.encode_sparse_array(true) return cjson.encode({[100] = 2})":              `{"100":2}`,
		"cjson.encode_number_precision(3) return cjson.encode(1 / 3)":                   "0.333",
		"cjson.new().encode_max_depth(1) return cjson.encode({{1}})":                    "[[1]]",
		"return cjson.encode({[1700000000000] = 1})":                                    `{"1700000000000":1}`,
		"return ('a=1, bb=22'):gsub('(%w+)=(%d-)%f[^%d]', '%2:%1')":                     "1:a, 22:bb 2",
		"return struct.unpack('>!4bI2Bc0', struct.pack('>!4bI2Bc0', -1, 258, 2, 'ab'))": "-1 258 ab 8",

		// errors
		"return pcall(function() local t = {} return t.a.b end)": "false user_script:1: attempt to index field 'a' (a nil value)",
		"return pcall(function() return ('x'):rep() end)":        "false user_script:1: bad argument #1 to 'rep' (number expected, got no value)",
	} {
		script := "local function f() " + body + " end " +
			"local function show(v, ...) if select('#', ...) == 0 then return tostring(v) end return tostring(v) .. ' ' .. show(...) end " +
			"return {ok = show(f())}"
		reply, err := run(t, e, &echo{reply: "$-1\r\n"}, script, "3")
		if err != nil || reply != "+"+want+"\r\n" {
			t.Errorf("%s\n  got %q, %v; want %q", body, reply, err, want)
		}
	}
}
