package lua

import (
	"errors"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// A Lua number is a float64. It holds every integer up to 2^53, but Lua prints only 14 digits and
// rounds larger integers without an error. A run follows these rules until it is made exact. In an
// exact run:
//
//   - A whole number is printed with all its digits (State.AppendNumber).
//   - A conversion or a calculation that would round an integer yields a Big instead.
//
// RequireExact makes the rest of a run exact. From then on, an integer beyond 2^53 that comes from outside
// is a Numeral (Thread.Integer). If the run has already rounded or shortened an integer, it may still hold
// the result, so RequireExact aborts it with ErrRounded. The caller repeats it with StartExact.
//
// A Number of magnitude 2^128 and more counts as a float: the source may name it and calculations may
// round it. The limit is above the product of two 64-bit integers.

// integerMax is the magnitude up to which a Number holds every integer.
const integerMax = 1 << 53

// shortenedMin is the magnitude from which a whole number has more than Digits digits.
const shortenedMin = 1e14

// floatMin is the magnitude from which a whole number counts as a float.
const floatMin = 1 << 128

// ErrRounded aborts a run that has rounded an integer before RequireExact.
var ErrRounded = errors.New("the script must run again with exact integers")

// StartExact makes a run exact from its start.
func (t *Thread) StartExact() { t.state.exact = true }

// RequireExact makes the rest of the run exact, and lets it receive large integers as Numerals.
func (t *Thread) RequireExact() {
	if t.state.rounded {
		t.Abort(ErrRounded)
	}
	t.state.exact, t.state.required = true, true
}

// Required reports whether the run has called RequireExact.
func (t *Thread) Required() bool { return t.state.required }

// KeepsExact reports whether the run is exact. Code calls it where Lua's rules would change an integer. If the
// run is not exact, KeepsExact records that the caller applies those rules.
func (s *State) KeepsExact() bool {
	s.rounded = !s.exact
	return s.exact
}

// Integer returns the value for an integer that comes from a command or from encoded data.
func (t *Thread) Integer(n int64) Value {
	if -integerMax <= n && n <= integerMax {
		return Number(n)
	}
	return t.Numeral(strconv.FormatInt(n, 10), float64(n))
}

// Numeral returns the value for a numeral in encoded data. n is the nearest number.
func (t *Thread) Numeral(numeral string, n float64) Value {
	if math.Abs(n) < integerMax || !isIntegerNumeral(numeral) {
		return Number(n)
	}
	if t.state.required && (math.Abs(n) > integerMax || isRounded(numeral, n)) {
		t.Charge(len(numeral) + StringBytes)
		return Numeral(strings.Clone(numeral))
	}
	return t.parsed(numeral, n)
}

// parsed returns the number for a valid numeral. n is the nearest Number.
func (t *Thread) parsed(numeral string, n float64) Value {
	if t.state.rounded || !isRounded(numeral, n) || !t.state.KeepsExact() {
		return Number(n)
	}
	return t.charged(exactInteger(numeral, n))
}

// integerDigitsOf splits a numeral into its digits and their base, without a sign or a prefix.
func integerDigitsOf(numeral string) (digits string, base int) {
	digits = trimSign(numeral)
	if hasPrefixFold(digits, "0x") {
		return digits[2:], 16
	}
	return digits, 10
}

// isIntegerNumeral reports whether a valid numeral has only digits, without a point or an exponent.
func isIntegerNumeral(numeral string) bool {
	digits, base := integerDigitsOf(numeral)
	if base == 16 {
		return span(digits, isHexDigit) == len(digits)
	}
	return span(digits, isDigit) == len(digits)
}

// isRounded reports whether a valid numeral is an integer that differs from n, its nearest number.
func isRounded(numeral string, n float64) bool {
	if !(math.Abs(n) >= integerMax) || !isIntegerNumeral(numeral) {
		return false
	}
	if math.IsInf(n, 0) {
		return true
	}
	digits, base := integerDigitsOf(numeral)
	held, _ := big.NewFloat(math.Abs(n)).Int(nil)
	return !strings.EqualFold(strings.TrimLeft(digits, "0"), held.Text(base))
}

// isInteger reports whether n is a whole number of a magnitude below floatMin.
func isInteger(n Number) bool {
	return math.Abs(float64(n)) < floatMin && math.Trunc(float64(n)) == float64(n)
}

// mayBeRounded reports whether a calculation with a left operand and a result of these sizes can
// have rounded an integer.
func mayBeRounded(left, result Number) bool {
	return math.Abs(float64(result)) >= integerMax || math.Abs(float64(left)) >= integerMax/2
}

// isRoundedResult reports whether result is an integer that differs from "a operator b" for integers a and
// b. A power below 2^53 does not count, nor does the quotient of such a number.
func isRoundedResult(operator byte, a, b, result Number) bool {
	if !isInteger(a) || !isInteger(b) || !isInteger(result) {
		return false
	}
	x, y, got := float64(a), float64(b), float64(result)
	switch operator {
	case '+':
		return exactSum(x, y).lo != 0
	case '-':
		return exactSum(x, -y).lo != 0
	case '*':
		return math.FMA(x, y, -got) != 0
	case '/':
		return math.Abs(x) >= integerMax && math.FMA(got, y, -x) != 0
	case '%':
		remainder := wide{hi: truncatedRemainder(x, y)} // y is not 0, or else the result would be NaN.
		if remainder.hi != 0 && (remainder.hi < 0) != (y < 0) {
			remainder = exactSum(remainder.hi, y)
		}
		return remainder != wide{hi: got}
	}
	return math.Abs(got) >= integerMax && isRoundedPower(x, y)
}

// truncatedRemainder is math.Mod for integers. It is faster for those that fit into 64 bits.
func truncatedRemainder(x, y float64) float64 {
	if max(math.Abs(x), math.Abs(y)) < 1<<63 {
		return float64(int64(x) % int64(y))
	}
	return math.Mod(x, y)
}

// isRoundedPower reports whether a number cannot hold a power of integers. The power's magnitude must be
// above 1 and below floatMin, so that the exponent is below 128.
func isRoundedPower(base, exponent float64) bool {
	power := 1.0
	for range int(exponent) {
		next := float64(power * base)
		if math.FMA(power, base, -next) != 0 {
			return true
		}
		power = next
	}
	return false
}

// roundedExpr is an integer in the source that a Number cannot hold.
type roundedExpr struct{ nearest, exact Value }

func (e *roundedExpr) eval(t *Thread) Value {
	if t.state.KeepsExact() {
		return e.exact
	}
	return e.nearest
}

// isShortened reports whether a text of the given digits misrepresents the integer n. With more than Digits
// digits, an exponent that stands only for zeros does not count.
func isShortened(n float64, digits int) bool {
	if math.Abs(n) < shortenedMin || !isInteger(Number(n)) {
		return false
	}
	return digits <= Digits || len(strings.TrimRight(strconv.FormatFloat(math.Abs(n), 'f', 0, 64), "0")) > digits
}

// AppendNumber formats a Number or a Big like C's %.<digits>g. In an exact run, a whole number loses no digits.
func (s *State) AppendNumber(dst []byte, v Value, digits int) []byte {
	if b, ok := v.(Big); ok {
		return b.append(dst, digits)
	}
	n := Float(v)
	if !s.exact && !s.rounded {
		s.rounded = isShortened(n, digits)
	}
	switch {
	case !s.exact || n == 0 || n != math.Trunc(n) || math.IsInf(n, 0):
		return AppendNumber(dst, n, digits)
	case math.Abs(n) < 1<<63:
		return strconv.AppendInt(dst, int64(n), 10)
	case isInteger(Number(n)):
		return strconv.AppendFloat(dst, n, 'f', 0, 64)
	}
	return strconv.AppendFloat(dst, n, 'e', -1, 64)
}

// BeyondInt64 reports whether the run is exact and n is a finite number that a cast to int64 would change
// by more than its fraction.
func (s *State) BeyondInt64(n float64) bool {
	return (n >= 1<<63 || n < -1<<63) && !math.IsInf(n, 0) && s.KeepsExact()
}

// ToString converts a string or a number to a string. It also works after the run.
func (s *State) ToString(v Value) (string, bool) {
	switch v := v.(type) {
	case String:
		return string(v), true
	case Numeral:
		return string(v), true
	case Number, Big:
		var buf [32]byte
		return string(s.AppendNumber(buf[:0], v, Digits)), true
	}
	return "", false
}

// State returns the interpreter of t.
func (t *Thread) State() *State { return t.state }

// ToString converts a string or a number to a string.
func (t *Thread) ToString(v Value) (string, bool) {
	if b, ok := v.(Big); ok {
		t.Step(stepsFor(b))
	}
	return t.state.ToString(v)
}
