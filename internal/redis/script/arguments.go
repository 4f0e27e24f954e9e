package script

import (
	"math"
	"math/big"
	"slices"
	"strconv"

	"kahuna/internal/redis/script/lua"
)

// typeError raises the error for an argument of the wrong type.
func typeError(th *lua.Thread, i int, want string) {
	got := "no value"
	if i <= th.Top() {
		got = lua.TypeName(th.Arg(i))
	}
	th.ArgError(i, want+" expected, got "+got)
}

// checkAny returns argument i, which must be present but may be nil.
func checkAny(th *lua.Thread, i int) lua.Value {
	if i > th.Top() {
		th.ArgError(i, "value expected")
	}
	return th.Arg(i)
}

func checkTable(th *lua.Thread, i int) *lua.Table {
	t, ok := th.Arg(i).(*lua.Table)
	if !ok {
		typeError(th, i, "table")
	}
	return t
}

func checkFunction(th *lua.Thread, i int) *lua.Function {
	f, ok := th.Arg(i).(*lua.Function)
	if !ok {
		typeError(th, i, "function")
	}
	return f
}

// checkString returns argument i, which must be a string or a number.
func checkString(th *lua.Thread, i int) string {
	s, ok := th.ToString(th.Arg(i))
	if !ok {
		typeError(th, i, "string")
	}
	return s
}

func optString(th *lua.Thread, i int, or string) string {
	if th.Arg(i) == nil {
		return or
	}
	return checkString(th, i)
}

// checkOption returns argument i, which must be one of options.
func checkOption(th *lua.Thread, i int, options ...string) string {
	s := lua.CString(checkString(th, i))
	if !slices.Contains(options, s) {
		th.ArgError(i, "invalid option '"+s+"'")
	}
	return s
}

// checkNumeric returns argument i, which must be a number or a numeric string, as a lua.Number or a lua.Big.
func checkNumeric(th *lua.Thread, i int) lua.Value {
	n, ok := th.ToNumeric(th.Arg(i))
	if !ok {
		typeError(th, i, "number")
	}
	return n
}

// checkNumber is checkNumeric for a function that needs only the nearest float.
func checkNumber(th *lua.Thread, i int) float64 { return lua.Float(checkNumeric(th, i)) }

// integer converts n like a C cast on x86-64: values out of range become the minimum integer.
func integer(n float64) int64 {
	if n != n || n >= math.MaxInt64 || n < math.MinInt64 {
		return math.MinInt64
	}
	return int64(n)
}

// unsigned converts n like a C cast to an unsigned integer on x86-64.
func unsigned(n float64) uint64 {
	if n >= 1<<63 {
		return uint64(integer(n-1<<63)) ^ 1<<63
	}
	return uint64(integer(n))
}

// largeInteger returns a number without its fraction if it is a lua.Big, or if the run is exact and an
// int64 cannot hold it. Otherwise it returns nil.
func largeInteger(state *lua.State, v lua.Value) *big.Int {
	if _, isBig := v.(lua.Big); !isBig && !state.BeyondInt64(lua.Float(v)) {
		return nil
	}
	return lua.Trunc(lua.Rational(v))
}

// lowBits returns n modulo 2^64.
func lowBits(n *big.Int) uint64 {
	return new(big.Int).And(n, new(big.Int).SetUint64(math.MaxUint64)).Uint64()
}

// unsignedValue is lua.Thread.Integer for an unsigned integer.
func unsignedValue(th *lua.Thread, n uint64) lua.Value {
	if n <= math.MaxInt64 {
		return th.Integer(int64(n))
	}
	return th.Numeral(strconv.FormatUint(n, 10), float64(n))
}

// checkInt returns the low 32 bits of argument i, as Redis does for counts and table indexes.
func checkInt(th *lua.Thread, i int) int { return int(int32(integer(checkNumber(th, i)))) }

func optInt(th *lua.Thread, i, or int) int {
	if th.Arg(i) == nil {
		return or
	}
	return checkInt(th, i)
}

// push pushes the results of a function and returns their number.
func push(th *lua.Thread, results ...lua.Value) int {
	for _, v := range results {
		th.Push(v)
	}
	return len(results)
}

// pushString returns s to the script. The caller must have charged for it.
func pushString(th *lua.Thread, s string) int { return push(th, lua.String(s)) }

// resultsMax limits the arguments and results of one library call together, as in Redis.
const resultsMax = 8000

// valueBytes is the size of a value in a Go slice, with room for the slice to grow.
const valueBytes = 32
