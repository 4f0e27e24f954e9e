package lua

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// A Lua number is a float64. It holds every integer up to 2^53, but Lua prints only 14 digits and
// rounds larger integers without an error. A run follows these rules until RequireExact makes it
// exact. In an exact run:
//
//   - A whole number is printed with all its digits (State.AppendNumber).
//   - An integer beyond 2^53 that comes from outside becomes a string (Thread.Integer).
//   - A conversion or a calculation that rounds an integer aborts the run (Thread.Rounded).
//
// A run that has rounded an integer, or shortened one to Digits digits, cannot become exact, because
// it may still hold the result. The 17 digits of a command's argument identify the number, and do not count.
//
// Numbers of magnitude 2^128 and more count as floats: the source may name them and calculations may
// round them. The limit is above the product of two 64-bit integers.

// integerMax is the magnitude up to which a Number holds every integer.
const integerMax = 1 << 53

// shortenedMin is the magnitude from which a whole number has more than Digits digits.
const shortenedMin = 1e14

// floatMin is the magnitude from which a whole number counts as a float.
const floatMin = 1 << 128

// RoundingError aborts an exact run that rounds an integer.
type RoundingError struct {
	// Integer is a numeral or a calculation, such as "9007199254740992 + 1".
	Integer string
	// Early reports that the integer was rounded before the run became exact.
	Early bool
	// Printed reports that a number held the integer, but its text did not. That is always Early.
	Printed bool
}

func (e *RoundingError) Error() string {
	if e.Printed {
		return fmt.Sprintf("Lua prints only %d digits of the integer %s", Digits, e.Integer)
	}
	return "a Lua number cannot hold the integer " + e.Integer
}

// RequireExact makes the rest of the run exact.
func (t *Thread) RequireExact() {
	t.state.exact = true
	if t.state.rounded != nil {
		t.Abort(t.state.rounded)
	}
}

// Exact reports whether the run is exact.
func (t *Thread) Exact() bool { return t.state.exact }

// Rounded records that an integer, given as text, has been rounded. It aborts an exact run.
func (t *Thread) Rounded(integer string) {
	const shownMax = 64
	if len(integer) > shownMax {
		integer = integer[:shownMax] + "..."
	}
	if t.state.exact {
		t.Abort(&RoundingError{Integer: integer})
	}
	if t.state.rounded == nil {
		t.state.rounded = &RoundingError{Integer: strings.Clone(integer), Early: true}
	}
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
	rounded := isRounded(numeral, n)
	if t.state.exact && (rounded || math.Abs(n) > integerMax) {
		t.Charge(len(numeral) + StringBytes)
		return String(strings.Clone(numeral))
	}
	if rounded {
		t.Rounded(numeral)
	}
	return Number(n)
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
// b. A quotient or a power below 2^53 may be a fraction, and does not count.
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
		return math.Abs(got) >= integerMax && math.FMA(got, y, -x) != 0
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

// checkResult calls Rounded if "a operator b" has rounded an integer.
func (t *Thread) checkResult(operator byte, a, b, result Number) {
	recorded := !t.state.exact && t.state.rounded != nil
	if !recorded && isRoundedResult(operator, a, b, result) {
		t.Rounded(fmt.Sprintf("%.0f %c %.0f", a, operator, b))
	}
}

// Pow returns a ^ b, and checks whether that has rounded an integer.
func (t *Thread) Pow(a, b float64) float64 { return float64(t.calculate('^', Number(a), Number(b))) }

// roundedExpr is an integer in the source that a number cannot hold.
type roundedExpr struct {
	numeral string
	value   Value
}

func (e *roundedExpr) eval(t *Thread) Value {
	t.Rounded(e.numeral)
	return e.value
}

// AppendNumber formats n like C's %.<digits>g. In an exact run, a whole number loses no digits.
func (s *State) AppendNumber(dst []byte, n float64, digits int) []byte {
	if !s.exact && digits <= Digits && math.Abs(n) >= shortenedMin && s.rounded == nil && isInteger(Number(n)) {
		s.rounded = &RoundingError{Integer: strconv.FormatFloat(n, 'f', 0, 64), Early: true, Printed: true}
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
	return s.exact && (n >= 1<<63 || n < -1<<63) && !math.IsInf(n, 0)
}

// ToString converts a string or a number to a string. It also works after the run.
func (s *State) ToString(v Value) (string, bool) {
	switch v := v.(type) {
	case String:
		return string(v), true
	case Number:
		var buf [32]byte
		return string(s.AppendNumber(buf[:0], float64(v), Digits)), true
	}
	return "", false
}

// State returns the interpreter of t.
func (t *Thread) State() *State { return t.state }

// ToString converts a string or a number to a string.
func (t *Thread) ToString(v Value) (string, bool) { return t.state.ToString(v) }
