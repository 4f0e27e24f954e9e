package script

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"kahuna/internal/redis/script/lua"
)

// stringFormat is string.format, with the conversions of C's printf.
func stringFormat(th *lua.Thread) int {
	format := checkString(th, 1)
	b := buffer{th: th}
	for arg := 2; ; {
		plain, rest, found := strings.Cut(format, "%")
		b.add(plain)
		if !found {
			return b.push()
		}
		th.Step(2)
		if strings.HasPrefix(rest, "%") {
			b.add("%")
			format = rest[1:]
			continue
		}
		if arg > th.Top() {
			th.ArgError(arg, "no value")
		}
		var c conversion
		format = c.parse(th, rest)
		c.add(&b, arg)
		arg++
	}
}

// conversion is one directive of a format, such as %-8.3f.
type conversion struct {
	flags     string
	width     int
	precision int // -1 if there is none
	verb      byte
}

// parse reads a directive after its "%", within Lua's length limits, and returns the rest of s.
func (c *conversion) parse(th *lua.Thread, s string) string {
	rest := strings.TrimLeft(s, "-+ #0")
	c.flags = s[:len(s)-len(rest)]
	if len(c.flags) > 5 {
		th.Errorf("invalid format (repeated flags)")
	}
	number := func(s string) (int, string) {
		digits, rest := cutDigits(s)
		if len(digits) > 2 {
			th.Errorf("invalid format (width or precision too long)")
		}
		n, _ := strconv.Atoi("0" + digits)
		return n, rest
	}
	c.width, rest = number(rest)
	c.precision = -1
	if strings.HasPrefix(rest, ".") {
		c.precision, rest = number(rest[1:])
	}
	if rest == "" {
		return ""
	}
	c.verb = rest[0]
	return rest[1:]
}

func (c *conversion) has(flag byte) bool { return strings.IndexByte(c.flags, flag) >= 0 }

// add formats argument arg.
func (c *conversion) add(b *buffer, arg int) {
	th := b.th
	switch c.verb {
	case 'd', 'i':
		digits, negative := strings.CutPrefix(formattedInteger(th, arg), "-")
		b.add(c.integer(c.sign(negative), digits))
	case 'u', 'o', 'x', 'X':
		b.add(c.unsigned(th, checkNumeric(th, arg)))
	case 'e', 'E', 'f', 'g', 'G':
		th.Step(4 + c.precision)
		b.add(c.float(th, checkNumeric(th, arg)))
	case 'c':
		code := checkNumber(th, arg)
		if !(math.Abs(code) <= math.MaxInt32) {
			code = 0
		}
		b.add(lua.CString(c.pad(string([]byte{byte(int32(code))}))))
	case 'q':
		b.addQuoted(checkString(th, arg), &quoteEscapes)
	case 's':
		b.add(c.string(checkString(th, arg)))
	default:
		th.Errorf("invalid option '%%%s' to 'format'", lua.CString(string([]byte{c.verb})))
	}
}

// formattedInteger returns the argument of %d in decimal.
func formattedInteger(th *lua.Thread, arg int) string {
	n := checkNumeric(th, arg)
	if whole := largeInteger(th.State(), n); whole != nil {
		return largeDigits(th, whole, 10)
	}
	return strconv.FormatInt(integer(lua.Float(n)), 10)
}

func largeDigits(th *lua.Thread, whole *big.Int, base int) string {
	th.Step(whole.BitLen() / 8)
	return whole.Text(base)
}

// pad fills s with spaces to the width.
func (c *conversion) pad(s string) string {
	fill := strings.Repeat(" ", max(c.width-len(s), 0))
	if c.has('-') {
		return s + fill
	}
	return fill + s
}

// padNumber is pad, except that the flag 0 puts zeros between the prefix and the digits.
func (c *conversion) padNumber(prefix, digits string) string {
	if c.has('0') && !c.has('-') {
		digits = padZeros(digits, c.width-len(prefix))
	}
	return c.pad(prefix + digits)
}

func padZeros(digits string, n int) string {
	return strings.Repeat("0", max(n-len(digits), 0)) + digits
}

func (c *conversion) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case c.has('+'):
		return "+"
	case c.has(' '):
		return " "
	}
	return ""
}

// integer applies the precision, which is the minimum number of digits, and the width.
func (c *conversion) integer(prefix, digits string) string {
	if c.precision >= 0 {
		digits = padZeros(strings.TrimPrefix(digits, "0"), c.precision)
	}
	if c.verb == 'o' && c.has('#') && !strings.HasPrefix(digits, "0") {
		digits = "0" + digits
	}
	if c.precision >= 0 {
		return c.pad(prefix + digits)
	}
	return c.padNumber(prefix, digits)
}

func (c *conversion) unsigned(th *lua.Thread, n lua.Value) string {
	base := 16
	switch c.verb {
	case 'u':
		base = 10
	case 'o':
		base = 8
	}
	var digits string
	switch whole := largeInteger(th.State(), n); {
	case whole == nil:
		digits = strconv.FormatUint(unsigned(lua.Float(n)), base)
	case whole.IsInt64():
		digits = strconv.FormatUint(uint64(whole.Int64()), base)
	default:
		digits = largeDigits(th, whole, base)
	}
	prefix := ""
	if base == 16 && c.has('#') && digits != "0" {
		prefix = "0x"
	}
	return c.inVerbCase(c.integer(prefix, digits))
}

func (c *conversion) inVerbCase(s string) string {
	if c.verb < 'a' {
		return strings.ToUpper(s)
	}
	return s
}

func (c *conversion) float(th *lua.Thread, v lua.Value) string {
	sign := c.sign(math.Signbit(lua.Float(v)))
	n := math.Abs(lua.Float(v))
	b, isBig := v.(lua.Big)
	if !isBig && (math.IsInf(n, 0) || math.IsNaN(n)) {
		return c.inVerbCase(c.pad(sign + string(lua.AppendNumber(nil, n, lua.Digits))))
	}
	style, precision := c.verb|0x20, c.precision
	if precision < 0 {
		precision = 6
	}
	if isBig && b.IsInteger() && style != 'f' && (c.precision < 0 || c.precision >= lua.Digits) {
		precision = max(precision, precisionToKeep(th, b, style))
	}
	if style == 'g' && c.has('#') {
		style, precision = untrimmedStyle(n, max(precision, 1))
	}
	digits := strconv.FormatFloat(n, style, precision, 64)
	if isBig {
		digits = formatBig(th, b, style, precision)
	}
	if c.has('#') && !strings.Contains(digits, ".") {
		mantissa, exponent := cutDigits(digits)
		digits = mantissa + "." + exponent
	}
	return c.inVerbCase(c.padNumber(sign, digits))
}

// precisionToKeep returns the precision with which the style 'e' or 'g' prints all digits of an integer.
func precisionToKeep(th *lua.Thread, b lua.Big, style byte) int {
	digits := len(strings.TrimPrefix(largeDigits(th, b.Trunc(), 10), "-"))
	if style == 'e' {
		return digits - 1
	}
	return digits
}

// formatBig is strconv.FormatFloat for the magnitude of b.
func formatBig(th *lua.Thread, b lua.Big, style byte, precision int) string {
	r := lua.Rational(b)
	bits := r.Num().BitLen() + 4*precision + 64
	th.Step(bits / 4)
	return new(big.Float).SetPrec(uint(bits)).SetRat(r.Abs(r)).Text(style, precision)
}

// untrimmedStyle returns the style and the precision that %g stands for if it keeps trailing zeros.
func untrimmedStyle(n float64, significant int) (style byte, precision int) {
	_, suffix, _ := strings.Cut(strconv.FormatFloat(n, 'e', significant-1, 64), "e")
	exponent, _ := strconv.Atoi(suffix)
	if exponent < -4 || exponent >= significant {
		return 'e', significant - 1
	}
	return 'f', significant - 1 - exponent
}

// string truncates s to the precision and pads it. As in Redis, a string below 100 bytes ends at a
// zero byte.
func (c *conversion) string(s string) string {
	switch {
	case c.precision >= 0:
		s = s[:min(len(s), c.precision)]
	case len(s) >= 100:
		return s
	}
	return c.pad(lua.CString(s))
}

// quoteEscapes makes a Lua string literal.
var quoteEscapes = [256]string{'"': `\"`, '\\': `\\`, '\n': "\\\n", '\r': `\r`, 0: `\000`}
