package script

import (
	"math"
	"math/big"

	"kahuna/internal/redis/script/lua"
)

func mathFunctions(random *rand48) map[string]lua.Native {
	return map[string]lua.Native{
		"abs": mathAbs, "ceil": rounding(math.Ceil, ceil), "floor": rounding(math.Floor, lua.Floor), "sqrt": unaryMath(math.Sqrt),
		"sin": unaryMath(math.Sin), "cos": unaryMath(math.Cos), "tan": unaryMath(math.Tan),
		"sinh": unaryMath(math.Sinh), "cosh": unaryMath(math.Cosh), "tanh": unaryMath(math.Tanh),
		"asin": unaryMath(math.Asin), "acos": unaryMath(math.Acos), "atan": unaryMath(math.Atan), "atan2": binaryMath(math.Atan2),
		"exp": costly(unaryMath(lua.Exp)), "log": costly(unaryMath(lua.Log)), "log10": costly(unaryMath(lua.Log10)),
		"pow": costly(mathPow), "fmod": costly(mathFmod), "mod": costly(mathFmod),
		"deg":   unaryMath(func(x float64) float64 { return x / (math.Pi / 180) }),
		"rad":   unaryMath(func(x float64) float64 { return x * (math.Pi / 180) }),
		"max":   extremum(func(th *lua.Thread, a, b lua.Value) bool { return lua.Less(th, b, a) }),
		"min":   extremum(lua.Less),
		"frexp": mathFrexp, "ldexp": mathLdexp, "modf": mathModf,
		"random": random.next, "randomseed": random.seed,
	}
}

func unaryMath(f func(float64) float64) lua.Native {
	return func(th *lua.Thread) int { return push(th, lua.Number(f(checkNumber(th, 1)))) }
}

// binaryMath checks the second argument first, which decides the error if both are wrong.
func binaryMath(f func(a, b float64) float64) lua.Native {
	return func(th *lua.Thread) int {
		b := checkNumber(th, 2)
		return push(th, lua.Number(f(checkNumber(th, 1), b)))
	}
}

// costly charges for a function that takes much longer than a call.
func costly(f lua.Native) lua.Native {
	return func(th *lua.Thread) int {
		th.Step(8)
		return f(th)
	}
}

// extremum returns math.min or math.max.
func extremum(better func(th *lua.Thread, a, b lua.Value) bool) lua.Native {
	return func(th *lua.Thread) int {
		found := checkNumeric(th, 1)
		for i := 2; i <= th.Top(); i++ {
			if n := checkNumeric(th, i); better(th, n, found) {
				found = n
			}
		}
		return push(th, found)
	}
}

func mathAbs(th *lua.Thread) int {
	n := checkNumeric(th, 1)
	if math.Signbit(lua.Float(n)) {
		n = th.Negate(n)
	}
	return push(th, n)
}

// rounding returns math.floor or math.ceil.
func rounding(ofFloat func(float64) float64, ofBig func(*big.Rat) *big.Int) lua.Native {
	return func(th *lua.Thread) int {
		n := checkNumeric(th, 1)
		if _, isBig := n.(lua.Big); isBig {
			return push(th, th.FromInt(ofBig(lua.Rational(n))))
		}
		return push(th, lua.Number(ofFloat(lua.Float(n))))
	}
}

func ceil(r *big.Rat) *big.Int {
	whole := lua.Floor(r.Neg(r))
	return whole.Neg(whole)
}

// mathFmod returns a remainder with the sign of the dividend.
func mathFmod(th *lua.Thread) int {
	b := checkNumeric(th, 2)
	a := checkNumeric(th, 1)
	x, y := lua.Float(a), lua.Float(b)
	_, bigDividend := a.(lua.Big)
	_, bigDivisor := b.(lua.Big)
	switch r := math.Mod(x, y); {
	case bigDividend && b == lua.Number(math.Inf(1)):
		return push(th, a)
	case (bigDividend || bigDivisor) && y != 0:
		if (x < 0) != (y < 0) {
			b = th.Negate(b)
		}
		return push(th, th.Calculate('%', a, b))
	case math.IsNaN(r):
		return push(th, lua.Number(lua.InvalidResult))
	default:
		return push(th, lua.Number(r))
	}
}

func mathPow(th *lua.Thread) int {
	exponent := checkNumeric(th, 2)
	return push(th, th.Calculate('^', checkNumeric(th, 1), exponent))
}

func mathFrexp(th *lua.Thread) int {
	fraction, exponent := math.Frexp(checkNumber(th, 1))
	return push(th, lua.Number(fraction), lua.Number(exponent))
}

func mathLdexp(th *lua.Thread) int {
	exponent := checkInt(th, 2)
	n := checkNumeric(th, 1)
	if _, isBig := n.(lua.Big); isBig {
		return push(th, th.Calculate('*', n, lua.Number(math.Ldexp(1, exponent))))
	}
	return push(th, lua.Number(math.Ldexp(lua.Float(n), exponent)))
}

func mathModf(th *lua.Thread) int {
	v := checkNumeric(th, 1)
	if b, isBig := v.(lua.Big); isBig {
		whole := th.FromInt(b.Trunc())
		return push(th, whole, th.Calculate('-', b, whole))
	}
	n := lua.Float(v)
	whole, fraction := math.Modf(n)
	if math.IsInf(n, 0) {
		fraction = math.Copysign(0, n)
	}
	return push(th, lua.Number(whole), lua.Number(fraction))
}

// rand48 is the state of the generator that POSIX specifies for lrand48. Redis uses it, so a script
// that calls math.randomseed gets the same numbers. Otherwise each run has a different sequence.
type rand48 uint64

func (r *rand48) seed(th *lua.Thread) int {
	*r = rand48(uint32(checkInt(th, 1)))<<16 | 0x330e
	return 0
}

// next implements math.random.
func (r *rand48) next(th *lua.Thread) int {
	*r = (*r*0x5deece66d + 11) % (1 << 48)
	fraction := float64(*r>>17%math.MaxInt32) / math.MaxInt32
	low, high := 1, 1
	switch th.Top() {
	case 0:
		return push(th, lua.Number(fraction))
	case 1:
		high = checkInt(th, 1)
	case 2:
		low, high = checkInt(th, 1), checkInt(th, 2)
	default:
		th.Errorf("wrong number of arguments")
	}
	if low > high {
		th.ArgError(th.Top(), "interval is empty")
	}
	return push(th, lua.Number(math.Floor(fraction*float64(high-low+1))+float64(low)))
}
