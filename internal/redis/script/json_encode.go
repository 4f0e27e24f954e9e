package script

import (
	"fmt"
	"math"
	"strconv"

	"kahuna/internal/redis/script/lua"
)

func (s *jsonSettings) encode(th *lua.Thread) int {
	if th.Top() != 1 {
		th.ArgError(1, "expected 1 argument")
	}
	e := &jsonEncoder{buffer{th: th}, s}
	e.value(th.Arg(1), 0)
	return e.push()
}

type jsonEncoder struct {
	buffer
	*jsonSettings
}

func (e *jsonEncoder) fail(v lua.Value, reason string) {
	e.th.Errorf("Cannot serialise %s: %s", lua.TypeName(v), reason)
}

// value encodes v, which lies inside depth tables.
func (e *jsonEncoder) value(v lua.Value, depth int) {
	e.th.Step(1)
	switch v := lua.Plain(v).(type) {
	case nil, lua.Null:
		e.add("null")
	case lua.String:
		e.addQuoted(string(v), &jsonEscapes)
	case lua.Number, lua.Big:
		e.number(v)
	case lua.Bool:
		e.add(strconv.FormatBool(bool(v)))
	case *lua.Table:
		if depth >= min(e.encodeDepth, jsonDepthMax) {
			e.th.Errorf("Cannot serialise, excessive nesting (%d)", depth+1)
		}
		if n := e.arrayLength(v); n > 0 {
			e.array(v, n, depth+1)
		} else {
			e.object(v, depth+1)
		}
	default:
		e.fail(v, "type not supported")
	}
}

// arrayLength returns the length of the array that encodes t, or 0 if t becomes an object.
func (e *jsonEncoder) arrayLength(t *lua.Table) int {
	e.th.Step(t.Slots())
	most, values := 0, 0
	for key := range t.All() {
		n, ok := key.(lua.Number)
		if !ok || n < 1 || n > math.MaxInt32 || n != lua.Number(int(n)) {
			return 0
		}
		most, values = max(most, int(n)), values+1
	}
	if e.sparseRatio == 0 || most <= e.sparseSafe || most <= values*e.sparseRatio {
		return most
	}
	if e.sparseConvert == jsonOff {
		e.fail(t, "excessively sparse array")
	}
	return 0
}

func (e *jsonEncoder) array(t *lua.Table, n, depth int) {
	e.add("[")
	for i := 1; i <= n; i++ {
		if i > 1 {
			e.add(",")
		}
		e.value(t.At(i), depth)
	}
	e.add("]")
}

func (e *jsonEncoder) object(t *lua.Table, depth int) {
	e.add("{")
	separator := ""
	for key, v := range t.All() {
		e.add(separator)
		separator = ","
		switch key := lua.Plain(key).(type) {
		case lua.String:
			e.addQuoted(string(key), &jsonEscapes)
		case lua.Number, lua.Big:
			e.add(`"`)
			e.number(key)
			e.add(`"`)
		default:
			e.fail(key, "table key must be a number or string")
		}
		e.add(":")
		e.value(v, depth)
	}
	e.add("}")
}

func (e *jsonEncoder) number(v lua.Value) {
	if b, ok := v.(lua.Big); ok && math.Abs(lua.Float(b)) >= 1<<mantissaBits {
		text, _ := e.th.ToString(b)
		e.add(text)
		return
	}
	n := lua.Float(v)
	invalid := math.IsInf(n, 0) || math.IsNaN(n)
	switch {
	case invalid && e.encodeInvalid == jsonOff:
		e.fail(v, "must not be NaN or Inf")
	case invalid && e.encodeInvalid == jsonNull:
		e.add("null")
	case math.IsNaN(n):
		e.add("nan")
	default:
		var buf [32]byte
		e.add(string(e.th.State().AppendNumber(buf[:0], v, e.precision)))
	}
}

var jsonEscapes = func() [256]string {
	escapes := [256]string{'"': `\"`, '\\': `\\`, '/': `\/`, '\b': `\b`, '\f': `\f`, '\n': `\n`, '\r': `\r`, '\t': `\t`, 0x7f: `\u007f`}
	for c := range ' ' {
		if escapes[c] == "" {
			escapes[c] = fmt.Sprintf(`\u%04x`, c)
		}
	}
	return escapes
}()
