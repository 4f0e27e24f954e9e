package lua

import (
	"math"
	"strconv"
	"strings"
)

// Digits is the precision with which Lua converts a number to a string.
const Digits = 14

// Spaces lists the characters that C treats as white space.
const Spaces = " \t\n\v\f\r"

// AppendNumber formats n like C's %.<digits>g.
func AppendNumber(dst []byte, n float64, digits int) []byte {
	switch {
	case math.IsNaN(n) || math.IsInf(n, 0):
		if math.Signbit(n) {
			dst = append(dst, '-')
		}
		if math.IsNaN(n) {
			return append(dst, "nan"...)
		}
		return append(dst, "inf"...)
	case digits >= Digits && n == math.Trunc(n) && math.Abs(n) < 1e14 && n != 0:
		return strconv.AppendInt(dst, int64(n), 10)
	}
	return strconv.AppendFloat(dst, n, 'g', digits, 64)
}

// CString returns s up to its first zero byte. Redis ignores the rest wherever it passes a string
// to the C library.
func CString(s string) string {
	before, _, _ := strings.Cut(s, "\x00")
	return before
}

// parseNumber converts a numeral.
func parseNumber(s string) (float64, bool) {
	n, size := ScanNumber(s)
	return n, size > 0 && size == len(s)
}

func trimNumeral(s string) string { return strings.Trim(CString(s), Spaces) }

// ScanNumber parses the longest prefix of s that C's strtod accepts: a decimal or hexadecimal
// numeral, an infinity or a NaN, with an optional sign. It returns size 0 if there is none.
func ScanNumber(s string) (n float64, size int) {
	unsigned := trimSign(s)
	n, size = scanUnsigned(unsigned)
	if size == 0 {
		return 0, 0
	}
	if s[0] == '-' {
		n = math.Copysign(n, -1)
	}
	return n, size + len(s) - len(unsigned)
}

func scanUnsigned(s string) (n float64, size int) {
	if hasPrefixFold(s, "0x") {
		if digits := mantissaSize(s[2:], isHexDigit); digits > 0 {
			size = 2 + digits
			exponent := exponentSize(s[size:], "p")
			numeral := s[:size+exponent]
			if exponent == 0 {
				numeral += "p0"
			}
			return parseValid(numeral), size + exponent
		}
	}
	size = mantissaSize(s, isDigit)
	if size > 0 {
		size += exponentSize(s[size:], "e")
		return parseValid(s[:size]), size
	}
	for _, word := range []string{"infinity", "inf", "nan"} {
		if hasPrefixFold(s, word) {
			return parseValid(word), len(word)
		}
	}
	return 0, 0
}

// parseValid parses a well-formed numeral. One that is out of range yields an infinity.
func parseValid(numeral string) float64 {
	n, _ := strconv.ParseFloat(numeral, 64)
	return n
}

// mantissaSize returns the length of the digits, with at most one point, at the start of s.
func mantissaSize(s string, digit func(byte) bool) int {
	whole := span(s, digit)
	if !strings.HasPrefix(s[whole:], ".") {
		return whole
	}
	fraction := span(s[whole+1:], digit)
	if whole+fraction == 0 {
		return 0
	}
	return whole + 1 + fraction
}

// exponentSize returns the length of the exponent at the start of s, or 0.
func exponentSize(s, letter string) int {
	if !hasPrefixFold(s, letter) {
		return 0
	}
	unsigned := trimSign(s[1:])
	digits := span(unsigned, isDigit)
	if digits == 0 {
		return 0
	}
	return len(s) - len(unsigned) + digits
}

func trimSign(s string) string {
	if s != "" && (s[0] == '+' || s[0] == '-') {
		return s[1:]
	}
	return s
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// span returns the number of leading bytes of s that satisfy ok.
func span(s string, ok func(byte) bool) int {
	for i := range len(s) {
		if !ok(s[i]) {
			return i
		}
	}
	return len(s)
}

func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isHexDigit(c byte) bool { return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'f' }
func isNameByte(c byte) bool { return isDigit(c) || c == '_' || 'a' <= c|0x20 && c|0x20 <= 'z' }
