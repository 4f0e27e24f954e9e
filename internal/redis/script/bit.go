package script

import (
	"math"
	"math/bits"
	"strconv"
	"strings"

	"kahuna/internal/redis/script/lua"
)

// bitFunctions implements the API of Lua BitOp. Arguments are taken modulo 2^32, and results are
// signed.
var bitFunctions = map[string]lua.Native{
	"tobit":   func(th *lua.Thread) int { return pushBits(th, checkBits(th, 1)) },
	"bnot":    func(th *lua.Thread) int { return pushBits(th, ^checkBits(th, 1)) },
	"bswap":   func(th *lua.Thread) int { return pushBits(th, bits.ReverseBytes32(checkBits(th, 1))) },
	"band":    bitFold(func(a, b uint32) uint32 { return a & b }),
	"bor":     bitFold(func(a, b uint32) uint32 { return a | b }),
	"bxor":    bitFold(func(a, b uint32) uint32 { return a ^ b }),
	"lshift":  bitShift(func(v uint32, n int) uint32 { return v << n }),
	"rshift":  bitShift(func(v uint32, n int) uint32 { return v >> n }),
	"arshift": bitShift(func(v uint32, n int) uint32 { return uint32(int32(v) >> n) }),
	"rol":     bitShift(bits.RotateLeft32),
	"ror":     bitShift(func(v uint32, n int) uint32 { return bits.RotateLeft32(v, -n) }),
	"tohex":   bitToHex,
}

// checkBits rounds argument i to the nearest integer and returns its low 32 bits. Lua BitOp defines
// the result up to 2^51. The sum puts those bits at the end of the mantissa. An exact run also gets
// the low bits of an integer from 2^53 on.
func checkBits(th *lua.Thread, i int) uint32 {
	v := checkNumeric(th, i)
	n := lua.Float(v)
	if math.Abs(n) >= 1<<mantissaBits {
		if r := lua.Rational(v); r != nil && th.State().KeepsExact() {
			th.Step(8)
			return uint32(lowBits(lua.Trunc(r)))
		}
	}
	return uint32(math.Float64bits(n + 3<<51))
}

func pushBits(th *lua.Thread, v uint32) int { return push(th, lua.Number(int32(v))) }

func bitFold(f func(a, b uint32) uint32) lua.Native {
	return func(th *lua.Thread) int {
		v := checkBits(th, 1)
		for i := th.Top(); i > 1; i-- {
			v = f(v, checkBits(th, i))
		}
		return pushBits(th, v)
	}
}

func bitShift(f func(v uint32, n int) uint32) lua.Native {
	return func(th *lua.Thread) int {
		return pushBits(th, f(checkBits(th, 1), int(checkBits(th, 2)&31)))
	}
}

func bitToHex(th *lua.Thread) int {
	v := checkBits(th, 1)
	n := 8
	if th.Top() > 1 {
		n = int(int32(checkBits(th, 2)))
	}
	s := strconv.FormatUint(uint64(v)|1<<32, 16)[1:]
	if n < 0 {
		n, s = -max(n, -8), strings.ToUpper(s)
	}
	th.Charge(8 + lua.StringBytes)
	return pushString(th, s[8-min(n, 8):])
}
