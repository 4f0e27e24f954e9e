package script

import (
	"math"

	"kahuna/internal/redis/script/lua"
)

func mathFunctions(random *rand48) map[string]lua.Native {
	return map[string]lua.Native{
		"abs": unaryMath(math.Abs), "ceil": unaryMath(math.Ceil), "floor": unaryMath(math.Floor), "sqrt": unaryMath(math.Sqrt),
		"sin": unaryMath(math.Sin), "cos": unaryMath(math.Cos), "tan": unaryMath(math.Tan),
		"sinh": unaryMath(math.Sinh), "cosh": unaryMath(math.Cosh), "tanh": unaryMath(math.Tanh),
		"asin": unaryMath(math.Asin), "acos": unaryMath(math.Acos), "atan": unaryMath(math.Atan), "atan2": binaryMath(math.Atan2),
		"exp": costly(unaryMath(lua.Exp)), "log": costly(unaryMath(lua.Log)), "log10": costly(unaryMath(lua.Log10)),
		"pow": costly(mathPow), "fmod": costly(binaryMath(remainder)), "mod": costly(binaryMath(remainder)),
		"deg":   unaryMath(func(x float64) float64 { return x / (math.Pi / 180) }),
		"rad":   unaryMath(func(x float64) float64 { return x * (math.Pi / 180) }),
		"max":   extremum(func(a, b float64) bool { return a > b }),
		"min":   extremum(func(a, b float64) bool { return a < b }),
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
func extremum(better func(a, b float64) bool) lua.Native {
	return func(th *lua.Thread) int {
		found := checkNumber(th, 1)
		for i := 2; i <= th.Top(); i++ {
			if n := checkNumber(th, i); better(n, found) {
				found = n
			}
		}
		return push(th, lua.Number(found))
	}
}

func remainder(a, b float64) float64 {
	if r := math.Mod(a, b); !math.IsNaN(r) {
		return r
	}
	return lua.InvalidResult
}

func mathPow(th *lua.Thread) int {
	exponent := checkNumber(th, 2)
	return push(th, lua.Number(th.Pow(checkNumber(th, 1), exponent)))
}

func mathFrexp(th *lua.Thread) int {
	fraction, exponent := math.Frexp(checkNumber(th, 1))
	return push(th, lua.Number(fraction), lua.Number(exponent))
}

func mathLdexp(th *lua.Thread) int {
	exponent := checkInt(th, 2)
	return push(th, lua.Number(math.Ldexp(checkNumber(th, 1), exponent)))
}

func mathModf(th *lua.Thread) int {
	n := checkNumber(th, 1)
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
