package keys

import (
	"bytes"
	"math/big"
	"strconv"
	"strings"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Redis adds numbers as long doubles with a 64-bit mantissa and prints 17 fractional digits, so
// that 0.1 + 0.2 is 0.3. This file does the same in software with IEEE 754 rounding, so the bytes
// match Redis and are the same on every machine. There are two differences: hexadecimal numbers are
// not accepted, and a number too small for a long double counts as 0.
const (
	mantissaBits    = 64
	exponentMax     = 16384 // a long double is below 2^exponentMax
	fractionDigits  = 17
	numberBytesMax  = 5*1024 - 1
	decimalExponent = 5000 // larger exponents are always out of range and would cost memory
)

// IncrFloat adds to a number.
func IncrFloat(v mvcc.View, o *op.IncrFloat) (op.Result, error) {
	return modify(v, o.Key, func(cur mvcc.Record, found bool) ([]byte, bool, op.Result) {
		text, status := AddFloat(cur.Value, found, o.Delta)
		if status != op.OK {
			return refuse(status)
		}
		return text, true, op.Result{Value: bytes.Clone(text)}
	})
}

// AddFloat adds delta to the number in old, or to 0 if found is false, and returns the sum as text.
// It treats delta as the shortest decimal that rounds to it, which is what the client sent if
// IsFloat64 holds. On failure the status is NotFloat or NotFinite.
func AddFloat(old []byte, found bool, delta float64) (text []byte, status op.Status) {
	return AddDecimal(old, found, shortest(delta))
}

func shortest(f float64) []byte { return strconv.AppendFloat(nil, f, 'e', -1, 64) }

// IsFloat64 reports whether AddFloat with f adds exactly the number in text. That always holds for
// up to 15 digits.
func IsFloat64(f float64, text []byte) bool {
	if len(text) <= 15 {
		return true
	}
	exact, ok := parseFloat(text)
	same, _ := parseFloat(shortest(f))
	return !ok || same != nil && exact.Cmp(same) == 0
}

// AddDecimal is like AddFloat for a delta given as text, which may have more digits.
func AddDecimal(old []byte, found bool, delta []byte) (text []byte, status op.Status) {
	sum := new(big.Float)
	if found {
		if isInfinity(old) {
			return nil, op.NotFinite
		}
		var ok bool
		if sum, ok = parseFloat(old); !ok {
			return nil, op.NotFloat
		}
	}
	more, ok := parseFloat(delta)
	if !ok {
		return nil, op.NotFinite
	}
	sum = new(big.Float).SetPrec(mantissaBits).Add(sum, more)
	if !inRange(sum) {
		return nil, op.NotFinite
	}
	return formatFloat(sum), op.OK
}

// parseFloat parses a decimal number. It fails if the number does not fit into a long double.
func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) == 0 || len(b) > numberBytesMax {
		return nil, false
	}
	digits, exponent, has := strings.Cut(strings.ToLower(string(b)), "e")
	if !isDecimal(digits) {
		return nil, false
	}
	if has {
		e, err := strconv.Atoi(exponent)
		if err != nil || e < -decimalExponent || e > decimalExponent {
			return nil, false
		}
		digits += "e" + strconv.Itoa(e)
	}
	r, ok := new(big.Rat).SetString(digits)
	if !ok {
		return nil, false
	}
	f := new(big.Float).SetPrec(mantissaBits).SetRat(r)
	return f, inRange(f)
}

func inRange(f *big.Float) bool { return f.MantExp(nil) <= exponentMax }

// isDecimal reports whether s is an optional sign followed by digits with at most one point.
func isDecimal(s string) bool {
	if s != "" && (s[0] == '+' || s[0] == '-') {
		s = s[1:]
	}
	whole, fraction, _ := strings.Cut(s, ".")
	all := whole + fraction
	return all != "" && strings.Trim(all, "0123456789") == ""
}

func isInfinity(b []byte) bool {
	s := strings.ToLower(string(b[:min(len(b), len("-infinity")+1)]))
	if s != "" && (s[0] == '+' || s[0] == '-') {
		s = s[1:]
	}
	return s == "inf" || s == "infinity"
}

// formatFloat formats a number without an exponent or trailing zeros.
func formatFloat(f *big.Float) []byte {
	text := f.Append(nil, 'f', fractionDigits)
	text = bytes.TrimRight(text, "0")
	text = bytes.TrimSuffix(text, []byte("."))
	if string(text) == "-0" {
		return []byte("0")
	}
	return text
}
