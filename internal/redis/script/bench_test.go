package script

import (
	"testing"

	"kahuna/internal/redis/resp"
)

// BenchmarkScripts measures the interpreter and the libraries. Commands cost almost nothing here.
func BenchmarkScripts(b *testing.B) {
	for _, c := range []struct{ name, body string }{
		{"limiter", `local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
			return {n <= tonumber(ARGV[1]) and 1 or 0, math.max(0, ARGV[1] - n)}`},
		{"arithmetic", "local sum = 0 for i = 1, 1000 do sum = sum + i * 2 % 7 end return sum"},
		{"calls", "local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end return fib(14)"},
		{"tables", `local t, sum = {}, 0 for i = 1, 200 do t[#t + 1] = {id = i, name = 'n' .. i} end
			for _, v in ipairs(t) do for k in pairs(v) do sum = sum + #k end end return sum`},
		{"sort", "local t = {} for i = 1, 1000 do t[i] = i * 7919 % 1009 end table.sort(t) return t[1]"},
		{"patterns", `local n = 0 for k, v in ('key=12,'):rep(100):gmatch('(%a+)=(%d+)') do n = n + #k:gsub('e', 'E') + v:find('%d$') end return n`},
		{"json", `local text = '{"id":12,"name":"job","tags":["a","b"],"data":{"x":1.5}}'
			for i = 1, 20 do text = cjson.encode(cjson.decode(text)) end return text`},
	} {
		b.Run(c.name, func(b *testing.B) {
			e := engine(Limits{})
			s, err := e.Compile(c.body)
			if err != nil {
				b.Fatal(err)
			}
			var w resp.Writer
			args, host := [][]byte{[]byte("10")}, &echo{}
			b.ReportAllocs()
			for b.Loop() {
				w.Reset()
				if err := e.Run(b.Context(), s, host, args, args, &w); err != nil || w.Bytes()[0] == '-' {
					b.Fatalf("%q, %v", w.Bytes(), err)
				}
			}
		})
	}
}
