package script

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/redis/resp"
)

// numbers is a Host whose commands reply with their argument: as an integer, or as a string if there is
// a second argument. The command "own" is an extension.
type numbers struct{ echo }

func (*numbers) Call(args [][]byte, reply *resp.Writer, _ bool) error {
	switch len(args) {
	case 1:
		reply.SimpleString("OK")
	case 2:
		reply.Raw(fmt.Appendf(nil, ":%s\r\n", args[1]))
	default:
		reply.Bulk(args[1])
	}
	return nil
}

const (
	token        = "257015019433985"
	roundedToken = "2.5701501943398e+14"
	beyondFloat  = "9007199254740993" // 2^53 + 1
)

func TestWholeNumbersPrintExactlyAfterAnExtension(t *testing.T) {
	e := engine(Limits{})
	for _, text := range []string{
		"'' .. n", "n .. ':' .. n", "tostring(n)", "tostring(-n)", "string.format('%s', n)", "string.format('%q', n)",
		"table.concat({1, n}, ',')", "table.concat({1, 2}, n)", "cjson.encode(n)", "cjson.encode({[n] = 1})",
		"cjson.new().encode({token = n})", "cjson.encode(cjson.decode('[" + token + "]'))", "string.sub(n, 1)", "string.rep(n, 2)",
		"(('x'):gsub('x', n))", "(('x'):gsub('x', {x = n}))", "(('x'):gsub('x', function() return n end))", "struct.pack('s', n)",
		"error(n)", "error(n, 0)", "error({err = n})", "assert(false, n)", "select(2, pcall(error, n, 1))", "_G[n]",
		"coroutine.wrap(function() return '' .. n end)()", "loadstring('return tostring(...)')(n)",
	} {
		for command, want := range map[string]string{"own": token, "incr": roundedToken} {
			got, err := run(t, e, &numbers{}, fmt.Sprintf("local n = redis.call('%s', '%s') return %s", command, token, text))
			if err != nil || !strings.Contains(got, want) {
				t.Errorf("%s after %s: %q, %v; want %s", text, command, got, err, want)
			}
		}
		if strings.HasPrefix(text, "error(") || strings.HasPrefix(text, "assert(") || text == "_G[n]" {
			continue // The script ends there.
		}
		got, err := run(t, e, &numbers{}, fmt.Sprintf("local n = %s return redis.call('own', %s, 'text')", token, text))
		if err != nil || !strings.Contains(got, token) {
			t.Errorf("%s before the first extension: %q, %v", text, got, err)
		}
	}
}

func TestExactRun(t *testing.T) {
	e := engine(Limits{})
	for body, want := range map[string]string{
		"return redis.call('own', ARGV[1])":                                                     beyondFloat,
		"return redis.call('own', '-' .. ARGV[1])":                                              "-" + beyondFloat,
		"return redis.call('own', '9007199254740994')":                                          "9007199254740994",
		"return type(redis.call('own', '9007199254740992'))":                                    "number",
		"return redis.call('own', 2^60, 'text')":                                                "1152921504606846976",
		"redis.call('own') return redis.call('incr', ARGV[1])":                                  beyondFloat,
		"redis.call('incr', ARGV[1]) return redis.call('own', ARGV[1])":                         beyondFloat,
		"return string.format('%020d', redis.call('own', ARGV[1]))":                             "0000" + beyondFloat,
		"redis.call('own') return cjson.decode('[' .. ARGV[1] .. ']')[1]":                       beyondFloat,
		"redis.call('own') return cmsgpack.unpack('\\207\\0 \\0\\0\\0\\0\\0\\1')":               beyondFloat,
		"redis.call('own') return cmsgpack.unpack('\\211\\0 \\0\\0\\0\\0\\0\\1')":               beyondFloat,
		"redis.call('own') return (struct.unpack('>l', '\\0 \\0\\0\\0\\0\\0\\1'))":              beyondFloat,
		"redis.call('own') return (struct.unpack('L', ('\\255'):rep(8)))":                       "18446744073709551615",
		"redis.call('own') cjson.encode_number_precision(3) return cjson.encode({12345, 1/3})":  "[12345,0.333]",
		"redis.call('own') return 2^53 .. ' ' .. 2^53 + 2 .. ' ' .. 1e15":                       "9007199254740992 9007199254740994 1000000000000000",
		"redis.call('own') return 1/3 .. ' ' .. 1e100 + 1 .. ' ' .. 2^70 .. ' ' .. 1/0":         "0.33333333333333 1e+100 1180591620717411303424 inf",
		"redis.call('own') return '' .. tonumber('0010000000000000000') .. ' ' .. -2^53 % 10":   "10000000000000000 8",
		"return redis.call('own', '" + token + "') * 2^16":                                      "16843736313625640960",
		"return string.format('%d %u %x', -2^64, redis.call('own') and 2^64, 2^64)":             "-18446744073709551616 18446744073709551616 10000000000000000",
		"redis.call('own') return 2^64 % 2^10 .. ' ' .. 10^20 / 10^5 .. ' ' .. 2^60 / 3^20":     "0 1000000000000000 330654658.27947",
		"redis.call('own') return 3^33 .. ' ' .. math.pow(-2, 63) .. ' ' .. (-1)^2^60":          "5559060566555523 -9223372036854775808 1",
		"redis.call('own') return tostring(2^128) .. ' ' .. 1.5^100 / 0":                        "3.402823669209385e+38 inf",
		"redis.call('own') return '' .. tonumber(ARGV[1] .. '.0')":                              "9007199254740992",
		"return redis.call('own', 99999999999999 .. ' ' .. 1e14 + 0.5 .. ' ' .. 1e100, 'text')": "99999999999999 1e+14 1e+100",
		// The machine has served exact runs, and Redis's rules apply again.
		"return '' .. redis.call('incr', ARGV[1]) + 1": "9.007199254741e+15",
	} {
		got, err := run(t, e, &numbers{}, body, beyondFloat)
		if err != nil || got != fmt.Sprintf("$%d\r\n%s\r\n", len(want), want) {
			t.Errorf("%s: %q, %v; want %s", body, got, err, want)
		}
	}
}

const nanoseconds = "1790000000999999999"

// A script that calls an extension calculates exactly, whether the call comes first or last.
func TestLargeIntegersAreExact(t *testing.T) {
	e := engine(Limits{})
	for _, c := range [][2]string{
		{"n", nanoseconds},
		{"-n", "-" + nanoseconds},
		{"type(n)", "number"},
		{"ARGV[1] + 2", "1790000001000000001"},
		{"n - 1790000000999999998", "1"},
		{"n * n", "3204100003579999997419999998000000001"},
		{"n % 1000 .. ' ' .. -n % 1000 .. ' ' .. n % -1000", "999 1 -1"},
		{"math.fmod(-n, 1000) .. ' ' .. math.fmod(n, -1000) .. ' ' .. math.fmod(n, math.huge)", "-999 999 " + nanoseconds},
		{"math.floor(n / 1e9) .. ' ' .. math.ceil(n / 1e9) .. ' ' .. math.floor(-n / 1e9)", "1790000000 1790000001 -1790000001"},
		{"math.floor(n * 1e-9) .. ' ' .. math.ceil((n + 1) * 1e-9)", "1790000000 1790000001"},
		{"n / 1000 * 1000", nanoseconds},
		{"n / 1000 .. ' ' .. n / 1e12", "1790000000999999.999 1790000.001"},
		{"table.concat({math.modf(n / 10)}, ' ')", "179000000099999999 0.9"},
		{"math.floor(2^62 / 1000)", "4611686018427387"},
		{"math.max(n, n + 1, 5) - math.min(n, n - 1) + math.abs(-n) - math.ldexp(n, 0)", "2"},
		{"math.min(60000, 100 * 3^40)", "60000"},
		{"3^34 .. ' ' .. math.pow(-3, 35) .. ' ' .. 2^64 - 1", "16677181699666569 -50031545098999707 18446744073709551615"},
		{"n / 0 .. ' ' .. n^1000 .. ' ' .. math.floor(n^0.5)", "inf inf 1337908816"},
		{"n < n + 1 and n + 1 > n and n <= n and n ~= n + 1 and n == n + 0 and n > 5 and n < math.huge", "true"},
		{"n / 1e12 == 1790000.001 and not (n < 0/0) and rawequal(n, n * 1)", "true"},
		{"({[n] = 'a', [n + 1] = 'b'})[n + 0] .. table.maxn({[n] = 1, 2})", "a" + nanoseconds},
		{"(function() local s = '' for i = 2^53 - 1, 2^53 + 2 do s = s .. i % 10 if #s > 9 then break end end return s end)()", "1234"},
		{"tonumber('0x20000000000001') .. ' ' .. tonumber('20000000000001', 16)", beyondFloat + " " + beyondFloat},
		{"tonumber('10000000000000001', 16)", "18446744073709551617"},
		{"tonumber(('9'):rep(400)) < math.huge and #tostring(tonumber(('9'):rep(400)))", "400"},
		{"bit.band(n, 0xfff) == n % 4096 and bit.band(2^60 + 256, 0xfff)", "256"},
		{"string.format('%d %x %.0f %.17g %.2e', n, 2^53 + 1, n, n, n)", nanoseconds + " 20000000000001 " + nanoseconds + " " + nanoseconds + " 1.79e+18"},
		{"cjson.encode({[n] = n})", `{"` + nanoseconds + `":` + nanoseconds + "}"},
		{"cmsgpack.unpack(cmsgpack.pack(n)) .. ' ' .. cmsgpack.unpack(cmsgpack.pack(2^64 - 1))", nanoseconds + " 18446744073709551615"},
		{"struct.unpack('>l', struct.pack('>l', -n))", "-" + nanoseconds},
		{"redis.call('echo', n, 'text')", nanoseconds},
	} {
		calculation := "local n = tonumber(ARGV[1]) local result = tostring((" + c[0] + ")) "
		for _, body := range []string{"redis.call('own') " + calculation, calculation + "redis.call('own')"} {
			got, err := run(t, e, &numbers{}, body+" return result", nanoseconds)
			if err != nil || got != fmt.Sprintf("$%d\r\n%s\r\n", len(c[1]), c[1]) {
				t.Errorf("%s: %q, %v; want %s", body, got, err, c[1])
			}
		}
	}
}

// A large integer that arrives after the first extension is a string that also compares as a number.
func TestReceivedIntegers(t *testing.T) {
	e := engine(Limits{})
	for _, condition := range []string{
		"type(id) == 'string' and #id == 19 and id:sub(1, 3) == '179' and id == ARGV[1] and rawequal(ARGV[1], id) and id < '2'",
		"id > 5 and 5 <= id and id == tonumber(ARGV[1]) and id ~= tonumber(ARGV[1]) + 1 and id ~= {} and id ~= nil",
		"redis.call('own', '9500000000000001') < id and id >= id",
		"({[id] = 1})[ARGV[1]] and ({[ARGV[1]] = 1})[id] and ({[id] = 1})[id + 0] and ({[id + 0] = 1})[id]",
		"not ({[id] = 1})[id + 1] and not ({[ARGV[1]] = 1})[id + 0] and next({[id] = 1}) > 5",
		"({[redis.call('own', 2^60)] = 1})[2^60]",
		`cjson.encode({[id] = id}) == '{"` + nanoseconds + `":"` + nanoseconds + `"}' and cmsgpack.pack(id) == cmsgpack.pack(ARGV[1])`,
		"redis.error_reply(id).err == 'ERR ' .. id and redis.status_reply(id).ok == id and (('x'):gsub('x', id)) == id",
		"not pcall(function() return id < {} end) and not pcall(function() return ARGV[1] < 5 end)",
	} {
		got, err := run(t, e, &numbers{}, "local id = redis.call('own', ARGV[1]) return "+condition+" and 1", nanoseconds)
		if err != nil || got != ":1\r\n" {
			t.Errorf("%s: %q, %v", condition, got, err)
		}
	}
}

func TestLargeIntegersInReplies(t *testing.T) {
	e := engine(Limits{})
	for body, want := range map[string]string{
		"redis.call('own') return ARGV[1] + 0":                                                            ":" + nanoseconds,
		"redis.call('own') return ARGV[1] / 10":                                                           ":179000000099999999",
		"redis.call('own') return ARGV[1] * 10":                                                           "$20\r\n" + nanoseconds + "0",
		"return {double = redis.call('own', ARGV[1])}":                                                    "$19\r\n" + nanoseconds,
		"return {big_number = redis.call('own', ARGV[1])}":                                                "$19\r\n" + nanoseconds,
		"local d = cjson.decode('[' .. ARGV[1] .. ']') return redis.call('own', cjson.encode(d), 'text')": "$21\r\n[" + nanoseconds + "]",
		"return ARGV[1] + 0":                                                                              ":1790000001000000000", // as in Redis
	} {
		if got, err := run(t, e, &numbers{}, body, nanoseconds); err != nil || got != want+"\r\n" {
			t.Errorf("%s: %q, %v; want %q", body, got, err, want)
		}
	}
}

func TestBinaryFormatsDoNotRoundIntegers(t *testing.T) {
	e := engine(Limits{})
	for _, rounds := range []string{"struct.pack('d', ARGV[1])", "struct.pack('L', ARGV[1] * 100)", "cmsgpack.pack({ARGV[1] * 100})"} {
		for _, body := range []string{"redis.call('own') " + rounds, rounds + " redis.call('own')"} {
			got, err := run(t, e, &numbers{}, body, nanoseconds)
			if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "cannot hold the integer "+nanoseconds) {
				t.Errorf("%s: %q, %v", body, got, err)
			}
		}
		if got, err := run(t, e, &numbers{}, rounds+" redis.call('incr') return 1", nanoseconds); got != ":1\r\n" {
			t.Errorf("%s without an extension: %q, %v", rounds, got, err)
		}
	}
}
