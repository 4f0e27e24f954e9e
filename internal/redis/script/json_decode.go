package script

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"kahuna/internal/redis/script/lua"
)

func (s *jsonSettings) decode(th *lua.Thread) int {
	if th.Top() != 1 {
		th.ArgError(1, "expected 1 argument")
	}
	text := checkString(th, 1)
	if len(text) >= 2 && (text[0] == 0 || text[1] == 0) {
		th.Errorf("JSON parser does not support UTF-16 or UTF-32")
	}
	th.Step(len(text) / 16)
	d := &jsonDecoder{jsonSettings: s, th: th, source: text, text: lua.CString(text)}
	v := d.value(0)
	d.skipSpace()
	if d.rest() != "" {
		d.unexpected("the end")
	}
	return push(th, v)
}

type jsonDecoder struct {
	*jsonSettings
	th     *lua.Thread
	source string // the argument
	text   string // source up to its first zero byte
	offset int
}

func (d *jsonDecoder) rest() string { return d.text[d.offset:] }

func (d *jsonDecoder) skipSpace() {
	d.offset = len(d.text) - len(strings.TrimLeft(d.rest(), " \t\n\r"))
}

// take consumes word if it follows the white space at the offset.
func (d *jsonDecoder) take(word string) bool {
	d.skipSpace()
	if !strings.HasPrefix(d.rest(), word) {
		return false
	}
	d.offset += len(word)
	return true
}

func (d *jsonDecoder) fail(expected, found string) {
	d.th.Errorf("Expected %s but found %s at character %d", expected, found, d.offset+1)
}

// jsonPunctuation gives the names of tokens in errors.
var jsonPunctuation = map[string]string{
	"": "T_END", "{": "T_OBJ_BEGIN", "}": "T_OBJ_END", "[": "T_ARR_BEGIN", "]": "T_ARR_END", ",": "T_COMMA", ":": "T_COLON",
}

// unexpected raises the error for the token at the offset.
func (d *jsonDecoder) unexpected(expected string) {
	start := d.offset
	name := "T_NULL"
	if v := d.scalar(expected); v != (lua.Null{}) {
		name = "T_" + strings.ToUpper(lua.TypeName(v))
	}
	d.offset = start
	d.fail(expected, name)
}

// value decodes a value that lies inside depth arrays and objects.
func (d *jsonDecoder) value(depth int) lua.Value {
	d.th.Step(1)
	isObject := d.take("{")
	if !isObject && !d.take("[") {
		return d.scalar("value")
	}
	if depth >= min(d.decodeDepth, jsonDepthMax) {
		d.th.Errorf("Found too many nested data structures (%d) at character %d", depth+1, d.offset)
	}
	if isObject {
		return d.object(depth + 1)
	}
	return d.array(depth + 1)
}

// scalar decodes a string, a number, a boolean or null. expected describes the place for errors.
func (d *jsonDecoder) scalar(expected string) lua.Value {
	switch {
	case d.take(`"`):
		return d.string(expected)
	case d.take("true"):
		return lua.Bool(true)
	case d.take("false"):
		return lua.Bool(false)
	case d.take("null"):
		return lua.Null{}
	}
	return d.number(expected)
}

// number parses like strtod. That accepts more than JSON, unless decodeInvalid is off.
func (d *jsonDecoder) number(expected string) lua.Value {
	rest := d.rest()
	first := rest[:min(len(rest), 1)]
	n, size := lua.ScanNumber(rest)
	allowed := d.decodeInvalid == jsonOn
	switch {
	case first == "-" || first != "" && isDigit(first[0]):
		allowed = allowed || !beyondJSON(strings.TrimPrefix(rest, "-"))
	case jsonPunctuation[first] != "":
		d.fail(expected, jsonPunctuation[first])
	case !allowed || first == "." || first != "+" && size == 0:
		d.fail(expected, "invalid token")
	}
	if !allowed || size == 0 {
		d.fail(expected, "invalid number")
	}
	d.offset += size
	return d.th.Numeral(rest[:size], n)
}

// beyondJSON reports whether an unsigned number is a word, is hexadecimal or has a leading zero.
func beyondJSON(s string) bool {
	if len(s) > 1 && s[0] == '0' {
		return isDigit(s[1]) || s[1] == 'x' || s[1] == 'X'
	}
	return s != "" && s[0] > '9'
}

func (d *jsonDecoder) array(depth int) lua.Value {
	t := lua.NewTable(d.th)
	if d.take("]") {
		return t
	}
	for i := 1; ; i++ {
		t.SetAt(d.th, i, d.value(depth))
		if d.take("]") {
			return t
		}
		if !d.take(",") {
			d.unexpected("comma or array end")
		}
	}
}

func (d *jsonDecoder) object(depth int) lua.Value {
	t := lua.NewTable(d.th)
	if d.take("}") {
		return t
	}
	for {
		const expected = "object key string"
		if !d.take(`"`) {
			d.unexpected(expected)
		}
		key := d.string(expected)
		if !d.take(":") {
			d.unexpected("colon")
		}
		t.Set(d.th, key, d.value(depth))
		if d.take("}") {
			return t
		}
		if !d.take(",") {
			d.unexpected("comma or object end")
		}
	}
}

// string parses up to the closing quote.
func (d *jsonDecoder) string(expected string) lua.String {
	b := buffer{th: d.th}
	for {
		end := strings.IndexAny(d.rest(), `"\`)
		if end < 0 {
			d.offset = len(d.text)
			d.fail(expected, "unexpected end of string")
		}
		plain := d.rest()[:end]
		d.offset += end
		switch {
		case !d.take(`"`):
			b.add(plain)
			b.add(d.escape(expected))
		case b.text.Len() == 0:
			return d.th.Substring(d.source, plain)
		default:
			b.add(plain)
			return b.value()
		}
	}
}

// escape parses the sequence that starts with the backslash at the offset.
func (d *jsonDecoder) escape(expected string) string {
	d.th.Step(1)
	rest := d.rest()
	if strings.HasPrefix(rest, `\u`) {
		r, size := unicodeEscape(rest)
		if r < 0 {
			d.fail(expected, "invalid unicode escape code")
		}
		d.offset += size
		return string(r)
	}
	i := -1
	if len(rest) > 1 {
		i = strings.IndexByte(`"\/bfnrt`, rest[1])
	}
	if i < 0 {
		d.fail(expected, "invalid escape code")
	}
	d.offset += 2
	return "\"\\/\b\f\n\r\t"[i : i+1]
}

// unicodeEscape parses one \uXXXX, or two that form a surrogate pair. It returns -1 if they are
// invalid.
func unicodeEscape(s string) (r rune, size int) {
	const unitSize = len(`\uXXXX`)
	unit := func(s string) rune {
		if len(s) < unitSize || !strings.HasPrefix(s, `\u`) {
			return -1
		}
		n, err := strconv.ParseUint(s[2:unitSize], 16, 16)
		if err != nil {
			return -1
		}
		return rune(n)
	}
	first := unit(s)
	if !utf16.IsSurrogate(first) {
		return first, unitSize
	}
	r = utf16.DecodeRune(first, unit(s[unitSize:]))
	if r == utf8.RuneError {
		return -1, 0
	}
	return r, 2 * unitSize
}
