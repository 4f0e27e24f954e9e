package lua

import "math"

// Go's Pow, Exp, Log and Log10 can be wrong in the last bits, where the C library that Redis uses
// rounds correctly. Programs notice: math.floor(math.log10(1e15)) would be 14. The functions in this
// file compute with about 100 bits and round once.

// wide is the unevaluated sum of two floats, of which hi is the rounded total.
type wide struct{ hi, lo float64 }

var (
	ln2  = wide{math.Ln2, 2.3190468138462996e-17}
	ln10 = wide{math.Ln10, -2.1707562233822494e-16}
)

// exactSum returns a + b without a rounding error.
func exactSum(a, b float64) wide {
	sum := a + b
	fromB := sum - a
	return wide{sum, (a - (sum - fromB)) + (b - fromB)}
}

func (a wide) add(b wide) wide {
	sum := exactSum(a.hi, b.hi)
	return exactSum(sum.hi, sum.lo+a.lo+b.lo)
}

func (a wide) mul(b wide) wide {
	product := float64(a.hi * b.hi) // The conversion prevents a fused multiply-add.
	return exactSum(product, math.FMA(a.hi, b.hi, -product)+a.hi*b.lo+a.lo*b.hi)
}

func (a wide) div(b wide) wide {
	quotient := a.hi / b.hi
	rest := a.add(b.mul(wide{hi: -quotient}))
	return exactSum(quotient, rest.hi/b.hi)
}

// expMinusOne returns e^x - 1 for |x| < 1. It sums the Taylor series for x/256 and then doubles the
// argument eight times.
func expMinusOne(x wide) wide {
	x = wide{x.hi / 256, x.lo / 256}
	var sum wide
	for n := 9.0; n > 0; n-- {
		sum = sum.add(wide{hi: 1}).mul(x).div(wide{hi: n})
	}
	for range 8 {
		sum = sum.mul(sum.add(wide{hi: 2}))
	}
	return sum
}

func wideExp(x wide) float64 {
	twos := math.Round(x.hi / math.Ln2)
	fraction := expMinusOne(x.add(ln2.mul(wide{hi: -twos})))
	return math.Ldexp(fraction.add(wide{hi: 1}).hi, int(twos))
}

// wideLog returns the logarithm of a positive, finite x. It improves Go's result by one step of
// Newton's method.
func wideLog(x float64) wide {
	fraction, twos := math.Frexp(x)
	if fraction < math.Sqrt2/2 {
		fraction, twos = 2*fraction, twos-1
	}
	estimate := math.Log(fraction)
	correction := expMinusOne(wide{hi: -estimate}).mul(wide{hi: fraction}).add(wide{hi: fraction - 1})
	return correction.add(wide{hi: estimate}).add(ln2.mul(wide{hi: float64(twos)}))
}

// ordinary reports whether x is finite and not zero.
func ordinary(x float64) bool { return x != 0 && math.Abs(x) <= math.MaxFloat64 }

// InvalidResult is the NaN that an invalid operation yields on x86-64. Lua prints it as -nan.
var InvalidResult = math.Copysign(math.NaN(), -1)

// Pow returns x to the power of y.
func Pow(x, y float64) float64 {
	rough := math.Pow(x, y)
	switch {
	case math.IsNaN(rough) && math.IsNaN(x):
		return x
	case math.IsNaN(rough) && math.IsNaN(y):
		return y
	case math.IsNaN(rough):
		return InvalidResult
	case !ordinary(rough) || !ordinary(x) || !ordinary(y) || math.Abs(x) == 1 || y == 2:
		return rough
	case x == math.Trunc(x) && y == math.Trunc(y) && (y > 0 && math.Abs(rough) < 1<<53 || x == 2):
		return rough // Every intermediate product was exact.
	case y == math.Trunc(y) && y > 0 && y <= 64 && math.Abs(rough) > 1e-250 && math.Abs(rough) < 1e250:
		// This is faster, and rounds to even if the power lies exactly between two floats.
		product := wide{hi: 1}
		for range int(y) {
			product = product.mul(wide{hi: x})
		}
		return product.hi
	}
	return math.Copysign(wideExp(wideLog(math.Abs(x)).mul(wide{hi: y})), rough)
}

// Exp returns e to the power of x.
func Exp(x float64) float64 {
	if !(math.Abs(x) < 750) {
		return math.Exp(x)
	}
	return wideExp(wide{hi: x})
}

// Log returns the natural logarithm of x.
func Log(x float64) float64 {
	switch {
	case x < 0:
		return InvalidResult
	case !ordinary(x):
		return math.Log(x)
	}
	return wideLog(x).hi
}

// Log10 returns the decimal logarithm of x.
func Log10(x float64) float64 {
	if x < 0 || !ordinary(x) {
		return math.Log(x)
	}
	return wideLog(x).div(ln10).hi
}
