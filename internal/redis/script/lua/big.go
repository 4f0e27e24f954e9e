package lua

import (
	"math"
	"math/big"
	"strconv"
	"strings"
)

// Big is a number of an exact run that a Number cannot hold: a large integer, or a fraction that was
// calculated from one. Its representation is canonical, so that it can be the key of a table.
type Big struct {
	nearest float64
	// numerator and denominator are big-endian magnitudes. An integer has an empty denominator.
	numerator, denominator string
}

const (
	// numeratorBitsMax and denominatorBitsMax bound the size of a Big. A larger result is a float.
	numeratorBitsMax   = 4096
	denominatorBitsMax = 128

	bigBytes = 64 // the size of a Big without its digits
	bigSteps = 12 // the cost of an operation on a small Big
)

func (Big) typeName() string { return "number" }

// IsInteger reports whether b has no fraction.
func (b Big) IsInteger() bool { return b.denominator == "" }

// Trunc returns b without its fraction.
func (b Big) Trunc() *big.Int { return Trunc(Rational(b)) }

// Trunc rounds r toward zero.
func Trunc(r *big.Rat) *big.Int { return new(big.Int).Quo(r.Num(), r.Denom()) }

// Floor rounds r down.
func Floor(r *big.Rat) *big.Int { return new(big.Int).Div(r.Num(), r.Denom()) }

func (b Big) size() int { return bigBytes + len(b.numerator) + len(b.denominator) }

// TextBytes returns an upper bound of the size of b as text.
func (b Big) TextBytes() int { return 24 + 3*len(b.numerator) }

// stepsFor returns the cost of calculating with a number, which is quadratic in the size of a Big.
func stepsFor(v Value) int {
	b, _ := v.(Big)
	words := (len(b.numerator) + len(b.denominator)) / 8
	return bigSteps + words*words/16
}

// append formats b. It prints at most the given digits, unless that would drop some of the whole part.
func (b Big) append(dst []byte, digits int) []byte {
	const decimals = 3
	switch {
	case b.IsInteger():
		return b.Trunc().Append(dst, 10)
	case math.Abs(b.nearest) < shortenedMin:
		return AppendNumber(dst, b.nearest, digits)
	}
	text := strings.TrimRight(Rational(b).FloatString(decimals), "0")
	return append(dst, strings.TrimSuffix(text, ".")...)
}

// Float returns the Number that is nearest to v, which must be a Number or a Big.
func Float(v Value) float64 {
	if n, ok := v.(Number); ok {
		return float64(n)
	}
	return v.(Big).nearest
}

// Rational returns the value of a Number or a Big, or nil if it is not finite. A fraction with a short
// decimal form stands for that form, so that multiplying by 0.001 equals dividing by 1000.
func Rational(v Value) *big.Rat {
	if b, ok := v.(Big); ok {
		r := new(big.Rat).SetInt(new(big.Int).SetBytes([]byte(b.numerator)))
		if !b.IsInteger() {
			r.SetFrac(r.Num(), new(big.Int).SetBytes([]byte(b.denominator)))
		}
		if b.nearest < 0 {
			r.Neg(r)
		}
		return r
	}
	n := Float(v)
	if hasFraction(v) {
		short := strconv.FormatFloat(n, 'e', Digits-1, 64)
		if parseValid(short) == n {
			r, _ := new(big.Rat).SetString(short)
			return r
		}
	}
	return new(big.Rat).SetFloat64(n)
}

// hasFraction reports whether v is a finite Number that is not whole.
func hasFraction(v Value) bool {
	n, ok := v.(Number)
	return ok && math.Abs(float64(n)) > math.Floor(math.Abs(float64(n)))
}

// fromRational returns r as a Number if that holds it or r exceeds the size of a Big, and otherwise as a Big.
func fromRational(r *big.Rat) Value {
	nearest, holds := r.Float64()
	if holds || r.Num().BitLen() > numeratorBitsMax || r.Denom().BitLen() > denominatorBitsMax {
		return Number(nearest)
	}
	b := Big{nearest: nearest, numerator: string(r.Num().Bytes())}
	if !r.IsInt() {
		b.denominator = string(r.Denom().Bytes())
	}
	return b
}

// charged charges for a number that has just been calculated, and returns it.
func (t *Thread) charged(v Value) Value {
	t.Step(stepsFor(v))
	if b, ok := v.(Big); ok {
		t.Charge(b.size())
	}
	return v
}

// FromInt returns n as a Number or a Big, and charges for it. The run must be exact.
func (t *Thread) FromInt(n *big.Int) Value {
	return t.charged(fromRational(new(big.Rat).SetInt(n)))
}

// exactInteger returns the value of a valid integer numeral. n is the nearest Number.
func exactInteger(numeral string, n float64) Value {
	digits, base := integerDigitsOf(numeral)
	digits = strings.TrimLeft(digits, "0")
	if len(digits) > numeratorBitsMax/3 { // Each digit adds more than three bits.
		return Number(n)
	}
	whole, _ := new(big.Int).SetString("0"+digits, base)
	if n < 0 {
		whole.Neg(whole)
	}
	return fromRational(new(big.Rat).SetInt(whole))
}

// calculateExactly applies an operator to two numbers. It falls back to floats where the result is not
// a rational number of a limited size.
func (t *Thread) calculateExactly(operator byte, a, b Value) Value {
	t.Step(max(stepsFor(a), stepsFor(b)) - bigSteps)
	if r := rationalResult(operator, Rational(a), Rational(b)); r != nil {
		return t.charged(fromRational(r))
	}
	return calculate(operator, Number(Float(a)), Number(Float(b)))
}

// rationalResult returns "x operator y", or nil. It overwrites its operands.
func rationalResult(operator byte, x, y *big.Rat) *big.Rat {
	if x == nil || y == nil {
		return nil
	}
	switch operator {
	case '+':
		return x.Add(x, y)
	case '-':
		return x.Sub(x, y)
	case '*':
		return x.Mul(x, y)
	case '^':
		return rationalPower(x, y)
	}
	if y.Sign() == 0 {
		return nil
	}
	if operator == '/' {
		return x.Quo(x, y)
	}
	if x.IsInt() && y.IsInt() && y.Sign() > 0 {
		return x.SetInt(new(big.Int).Mod(x.Num(), y.Num()))
	}
	multiple := new(big.Rat).Quo(x, y)
	multiple.SetInt(Floor(multiple))
	return x.Sub(x, multiple.Mul(multiple, y))
}

// rationalPower returns base^exponent, or nil unless the exponent is a natural number and the power is small.
func rationalPower(base, exponent *big.Rat) *big.Rat {
	n := exponent.Num()
	if !exponent.IsInt() || !n.IsUint64() || n.Uint64() > numeratorBitsMax {
		return nil
	}
	times := int(n.Uint64())
	if times*base.Num().BitLen() > numeratorBitsMax || times*(base.Denom().BitLen()-1) > denominatorBitsMax {
		return nil
	}
	return base.SetFrac(new(big.Int).Exp(base.Num(), n, nil), new(big.Int).Exp(base.Denom(), n, nil))
}

// compareNumbers reports whether a < b and whether a == b, for Numbers and Bigs. A Number with a fraction
// is an approximation, so it equals every Big to which it is nearest.
func compareNumbers(t *Thread, a, b Value) (less, equal bool) {
	x, y := Float(a), Float(b)
	if x != y || a == b || hasFraction(a) || hasFraction(b) {
		return x < y, x == y
	}
	t.Step(max(stepsFor(a), stepsFor(b)))
	p, q := Rational(a), Rational(b)
	switch {
	case p == nil:
		return x < 0, false
	case q == nil:
		return y > 0, false
	}
	order := p.Cmp(q)
	return order < 0, order == 0
}
