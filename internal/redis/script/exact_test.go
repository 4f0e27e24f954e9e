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
		if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "only 14 digits of the integer") {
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

// A script that calls an extension is stopped if it rounds an integer, before or after the call.
func TestRoundingStopsAnExactRun(t *testing.T) {
	e := engine(Limits{})
	for _, rounds := range []string{
		"local n = tonumber(ARGV[1])", "local n = tonumber(' -' .. ARGV[1] .. ' ')", "local n = ARGV[1] + 0", "local n = -ARGV[1]",
		"local n = tonumber('0x20000000000001')", "local n = tonumber('20000000000001', 16)", "local n = tonumber(('9'):rep(400))",
		"local n = math.floor(ARGV[1])", "local n = string.format('%x', ARGV[1])", "pcall(tonumber, ARGV[1])",
		"local n = " + beyondFloat, "local n = -" + beyondFloat, "local n = 2^53 + 1", "local n = 2^53 n = n + 1",
		"local n = -2^53 n = n - 1", "local n = " + token + " n = n * 1001", "local n = 2^60 n = n % 1001",
		"local k = 0 for i = 2^53 - 1, 2^53 + 2 do k = k + 1 if k == 9 then break end end", "for i = ARGV[1], 1 do end",
		"local n = " + token + " * 2^16 + 1", "local n = " + token + " n = n * n", "local n = 2^64 - 1", "local n = 2^70 % 1001",
		"local n = 9223372036854775807", "local n = 18446744073709551617", "local n = 2^60 / 3", "local n = 3^34", "local n = math.pow(-3, 35)",
		"local n = redis.call('incr', ARGV[1]) + 0", "local n = cjson.decode(ARGV[1]) + 0",
		"local n = cmsgpack.unpack('\\207\\0 \\0\\0\\0\\0\\0\\1') + 0", "local n = struct.unpack('>l', '\\0 \\0\\0\\0\\0\\0\\1') + 0",
	} {
		for _, body := range []string{"redis.call('own') " + rounds, rounds + " redis.call('own')"} {
			got, err := run(t, e, &numbers{}, body, beyondFloat)
			if !errors.Is(err, ErrLimit) || !strings.Contains(err.Error(), "cannot hold the integer") {
				t.Errorf("%s: %q, %v", body, got, err)
			}
		}
		got, err := run(t, e, &numbers{}, rounds+" redis.call('incr') return 1", beyondFloat)
		if got != ":1\r\n" {
			t.Errorf("%s without an extension: %q, %v", rounds, got, err)
		}
	}
}
