package resp

import (
	"bytes"
	"math"
	"strconv"
)

// appendDouble appends the shortest decimal that parses back to value. Like Redis 7.2 and later, it
// uses plain digits where they are short, and otherwise a signed exponent without leading zeros.
func appendDouble(dst []byte, value float64) []byte {
	switch {
	case math.IsNaN(value):
		return append(dst, "nan"...)
	case math.IsInf(value, 1):
		return append(dst, "inf"...)
	case math.IsInf(value, -1):
		return append(dst, "-inf"...)
	}
	var scratch [32]byte
	mantissa, power, _ := bytes.Cut(strconv.AppendFloat(scratch[:0], value, 'e', -1, 64), []byte("e")) // [-]d[.ddd]e±dd
	exponent, _ := strconv.Atoi(string(power))
	magnitude := max(exponent, -exponent)
	_, fraction, _ := bytes.Cut(mantissa, []byte("."))
	last := exponent - len(fraction) // power of ten of the last digit
	if last >= 0 && last <= 7 || last < 0 && (last > -7 || magnitude < 4) {
		return strconv.AppendFloat(dst, value, 'f', -1, 64)
	}
	dst = append(append(dst, mantissa...), 'e', power[0])
	return strconv.AppendInt(dst, int64(magnitude), 10)
}

// AppendScore appends the score of a sorted set as Redis 7.2 does: a whole number up to 2^62 has no
// exponent.
func AppendScore(dst []byte, value float64) []byte {
	if value != 0 && math.Abs(value) <= 1<<62 && value == math.Trunc(value) {
		return strconv.AppendInt(dst, int64(value), 10)
	}
	return appendDouble(dst, value)
}
