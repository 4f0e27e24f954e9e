package config

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
)

// unit is what a numeric setting counts.
type unit struct {
	suffixes map[string]int64 // the multiplier of each suffix, in lower case
	example  string
}

// Sizes follow Redis: kb is 1024 and k is 1000. Ki and k also agree with Kubernetes.
var byteUnit = &unit{example: "64MiB", suffixes: suffixes(map[string]int64{
	"b byte bytes": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
	"kb kib ki": kib, "mb mib mi": mib, "gb gib gi": gib, "tb tib ti": 1024 * gib,
})}

var millisecondUnit = &unit{example: "30s", suffixes: suffixes(map[string]int64{
	"ms msec millisecond milliseconds": 1, "s sec secs second seconds": 1000, "m min mins minute minutes": 60_000,
	"h hr hour hours": 3_600_000, "d day days": 86_400_000, "w week weeks": 7 * 86_400_000,
})}

func suffixes(sizes map[string]int64) map[string]int64 {
	all := map[string]int64{}
	for names, size := range sizes {
		for name := range strings.FieldsSeq(names) {
			all[name] = size
		}
	}
	return all
}

var (
	term = regexp.MustCompile(`^(\+?\d{1,30}(?:_\d{1,30})*(?:\.\d{1,30})?(?:e[+-]?\d{1,2})?)[\s\p{Zs}]*([a-z]*)\s*`)
	// thousands matches numbers such as 5.000, which is five in some countries and five thousand in
	// others.
	thousands = regexp.MustCompile(`^[1-9]\d{0,2}([.,]\d{3})+$`)

	// padded matches a decimal integer with leading zeros.
	padded = regexp.MustCompile(`^([+-]?)(?:0_?)+(\d[\d_]*)$`)

	errNotNumber = errors.New("not a number")
	errSeparator = errors.New("write the number without a thousands separator")
)

// parseNumber parses an integer that may have an exponent and, if u is not nil, a suffix of u. A
// duration can have several terms, as in 1h30m. A size with a suffix is rounded down to bytes.
func parseNumber(text string, u *unit) (int64, error) {
	if thousands.MatchString(text) {
		return 0, errSeparator
	}
	sum := new(big.Rat)
	for rest, first := strings.ToLower(text), true; first || rest != ""; first = false {
		m := term.FindStringSubmatch(rest)
		if m == nil {
			return 0, errNotNumber
		}
		rest = rest[len(m[0]):]
		n, ok := new(big.Rat).SetString(strings.ReplaceAll(m[1], "_", ""))
		if alone := first && rest == ""; !ok || !alone && (u != millisecondUnit || m[2] == "") {
			return 0, errNotNumber
		}
		if m[2] != "" {
			if u == nil || u.suffixes[m[2]] == 0 {
				return 0, errNotNumber
			}
			n.Mul(n, big.NewRat(u.suffixes[m[2]], 1))
			if u == byteUnit && n.Cmp(big.NewRat(kib, 1)) > 0 {
				n.SetInt(new(big.Int).Quo(n.Num(), n.Denom()))
			}
		}
		sum.Add(sum, n)
	}
	if !sum.IsInt() || !sum.Num().IsInt64() {
		return 0, errNotNumber
	}
	return sum.Num().Int64(), nil
}

// TrimLeadingZeros removes the leading zeros of a decimal integer, which Go's syntax would take for an octal prefix. It
// returns any other text unchanged, such as 0x100 or 0o17.
func TrimLeadingZeros(text string) string { return padded.ReplaceAllString(text, "$1$2") }

// ParseMilliseconds parses a duration such as 30s, 1h30m or 7d. A number without a unit is
// milliseconds.
func ParseMilliseconds(text string) (ms int64, ok bool) {
	ms, err := parseNumber(unquote(text), millisecondUnit)
	return ms, err == nil
}

// ParseBool parses true, yes, on and 1, or false, no, off and 0, in any letter case.
func ParseBool(text string) (value, ok bool) {
	switch strings.ToLower(unquote(text)) {
	case "true", "t", "yes", "on", "1":
		return true, true
	case "false", "f", "no", "off", "0":
		return false, true
	}
	return false, false
}

// unquote removes surrounding white space and one pair of quotes. Templates and environment files
// often leave both in a value.
func unquote(s string) string {
	s = strings.TrimSpace(s)
	if len(s) >= 2 && (s[0] == '"' || s[0] == '\'') && s[len(s)-1] == s[0] {
		return strings.TrimSpace(s[1 : len(s)-1])
	}
	return s
}
