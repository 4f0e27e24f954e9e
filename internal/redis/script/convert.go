package script

import (
	"math/big"
	"strconv"
	"strings"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

const (
	depthReply   = 128    // maximum nesting of a reply
	bigDigitsMax = 10_000 // maximum digits of a big number; parsing takes quadratic time
	argDigits    = 17     // precision of a number in a command or a reply
)

// converter converts a Lua value to a reply, as Redis does.
type converter struct {
	m       *machine
	w       *resp.Writer
	start   int
	depth   int
	charged int // bytes of the reply that have been counted as steps
	granted int // bytes reserved from the engine for the reply
}

var errReplyDepth = limitError("its reply is nested too deeply")

// charge applies the run's limits before v is written, because a small table with shared references
// can expand to a huge reply. Each value costs a step, and the reply may take as much memory as the
// run itself, including the replies of its commands.
func (c *converter) charge(v lua.Value) error {
	m, size := c.m, c.w.Len()-c.start
	if s, ok := lua.AsString(v); ok {
		size += len(s)
	}
	limits := &m.engine.limits
	switch {
	case size > limits.ReplyBytes:
		return limitError("its reply is too large (limit %d bytes)", limits.ReplyBytes)
	case int64(size) > limits.MemoryBytes+m.received:
		return limitError("its reply is too large (script-memory-bytes-max is %d bytes)", limits.MemoryBytes)
	case size > c.granted+freeBytes:
		more := max(size-c.granted, grantBytes)
		if !m.reserve(int64(more)) {
			return m.engine.errFull()
		}
		c.granted += more
	}
	steps := 1 + (size-c.charged)/1024
	c.charged = max(size, c.charged)
	return m.Spend(max(steps, 1))
}

// write appends the reply for v.
func (c *converter) write(v lua.Value) error {
	if err := c.charge(v); err != nil {
		return err
	}
	switch v := lua.Plain(v).(type) {
	case lua.String:
		c.w.BulkString(string(v))
	case lua.Number, lua.Big:
		c.number(v)
	case lua.Bool:
		c.bool(bool(v))
	case *lua.Table:
		c.depth++
		if c.depth > depthReply {
			return errReplyDepth
		}
		defer func() { c.depth-- }()
		return c.table(v)
	default:
		c.w.Null()
	}
	return nil
}

// number writes v without its fraction. An exact run writes a string if an integer reply cannot hold v.
func (c *converter) number(v lua.Value) {
	whole := largeInteger(c.m.state, v)
	_, isBig := v.(lua.Big)
	switch {
	case whole == nil:
		c.w.Int(integer(lua.Float(v)))
	case whole.IsInt64():
		c.w.Int(whole.Int64())
	case isBig:
		c.w.BulkString(whole.String())
	default:
		c.w.Bulk(c.m.state.AppendNumber(nil, v, argDigits))
	}
}

// bool writes true as 1 and false as nil, unless the script has selected RESP3.
func (c *converter) bool(v bool) {
	switch {
	case c.m.proto == resp.RESP3:
		c.w.Bool(v)
	case v:
		c.w.Int(1)
	default:
		c.w.Null()
	}
}

func (c *converter) table(t *lua.Table) error {
	if s, ok := lua.AsString(t.Field("err")); ok {
		c.w.Error(strings.TrimRight(lua.CString(string(s)), "\r\n"))
		return nil
	}
	if s, ok := lua.AsString(t.Field("ok")); ok {
		c.w.SimpleString(lua.CString(string(s)))
		return nil
	}
	switch n := t.Field("double").(type) {
	case lua.Number, lua.Big, lua.Numeral:
		return c.double(n)
	}
	if pairs, ok := t.Field("map").(*lua.Table); ok {
		return c.pairs(pairs, true)
	}
	if members, ok := t.Field("set").(*lua.Table); ok {
		return c.pairs(members, false)
	}
	if s, ok := lua.AsString(t.Field("big_number")); ok {
		if err := c.charge(s); err != nil {
			return err
		}
		c.bigNumber(string(s))
		return nil
	}
	if v, ok := t.Field("verbatim_string").(*lua.Table); ok {
		s, ok1 := lua.AsString(v.Field("string"))
		format, ok2 := lua.AsString(v.Field("format"))
		if ok1 && ok2 {
			c.w.Verbatim((string(format[:min(len(format), 3)]) + "   ")[:3], string(s))
			return nil
		}
	}
	return c.array(t)
}

// array writes the elements up to the first nil.
func (c *converter) array(t *lua.Table) error {
	n := t.SequenceLen()
	c.w.Array(n)
	for i := 1; i <= n; i++ {
		if err := c.write(t.At(i)); err != nil {
			return err
		}
	}
	return nil
}

func (c *converter) pairs(t *lua.Table, values bool) error {
	if err := c.m.Spend(t.Slots() / 8); err != nil {
		return err
	}
	n := 0
	for range t.All() {
		n++
	}
	if values {
		c.w.Map(n)
	} else {
		c.w.Set(n)
	}
	for k, v := range t.All() {
		if err := c.write(k); err != nil {
			return err
		}
		if !values {
			continue
		}
		if err := c.write(v); err != nil {
			return err
		}
	}
	return nil
}

// double writes 17 digits in RESP2, as Redis does.
func (c *converter) double(v lua.Value) error {
	if numeral, ok := v.(lua.Numeral); ok {
		v = numeral.Number()
	}
	if c.w.Proto() == resp.RESP2 {
		c.w.Bulk(c.m.state.AppendNumber(nil, v, argDigits))
		return nil
	}
	if b, ok := v.(lua.Big); ok && b.IsInteger() {
		return roundingError(b, "a reply of the type double")
	}
	c.w.Double(lua.Float(v))
	return nil
}

// lineEndsToSpaces is what Redis applies to the text of a big number.
var lineEndsToSpaces = strings.NewReplacer("\r", " ", "\n", " ")

func (c *converter) bigNumber(s string) {
	if len(s) <= bigDigitsMax {
		if n, ok := new(big.Int).SetString(s, 10); ok && n.String() == s {
			c.w.BigNumber(n)
			return
		}
	}
	c.w.BulkString(lineEndsToSpaces.Replace(s))
}

// reader converts a command's reply to a Lua value, as Redis does.
type reader struct {
	th *lua.Thread
	d  resp.Decoder
	// unused is set if the script ignores the reply, so that a rounded integer does no harm.
	unused bool
}

// value reads one reply. It aborts the run if that is malformed.
func (r *reader) value() lua.Value {
	t, err := r.d.Next()
	if err != nil {
		r.th.Abort(err)
	}
	switch t.Kind {
	case '+':
		return singleField(r.th, "ok", lua.String(t.Text))
	case '-', '!':
		return singleField(r.th, "err", lua.String(t.Text))
	case '_':
		return nil
	case '#':
		return lua.Bool(t.Int == 1)
	case ',':
		n, _ := strconv.ParseFloat(string(t.Text), 64) // The decoder has validated it.
		return singleField(r.th, "double", lua.Number(n))
	case '(':
		return singleField(r.th, "big_number", lua.String(t.Text))
	case ':':
		if r.unused {
			return lua.Number(t.Int)
		}
		return r.th.Integer(t.Int)
	case '$', '=':
		return r.bulk(t)
	case '*', '~', '%':
		return r.aggregate(t.Kind, t.Int)
	}
	r.th.Abort(resp.ErrMalformed)
	return nil
}

// singleField returns a table with one field.
func singleField(th *lua.Thread, name string, v lua.Value) *lua.Table {
	t := lua.NewTable(th)
	t.Set(th, lua.String(name), v)
	return t
}

func (r *reader) bulk(token resp.Token) lua.Value {
	if token.Int < 0 {
		return lua.Bool(false)
	}
	s := lua.String(token.Text)
	if token.Kind == '$' || len(s) < 4 {
		return s
	}
	t := singleField(r.th, "format", s[:3])
	t.Set(r.th, lua.String("string"), s[4:])
	return singleField(r.th, "verbatim_string", t)
}

// aggregate reads an array, set or map. A set or map is wrapped in a table with the single field
// "set" or "map".
func (r *reader) aggregate(kind byte, n int64) lua.Value {
	if n < 0 {
		return lua.Bool(false)
	}
	r.th.Charge(int(n) * 8) // The table and the reply pay for the rest of each string.
	if kind == '*' {
		t := lua.NewSequence(r.th, int(n))
		for i := range int(n) {
			t.SetAt(r.th, i+1, r.value())
		}
		return t
	}
	t := lua.NewTable(r.th)
	for range n {
		k := r.value()
		v := lua.Value(lua.Bool(true))
		if kind == '%' {
			v = r.value()
		}
		if k != nil {
			t.Set(r.th, k, v)
		}
	}
	if kind == '~' {
		return singleField(r.th, "set", t)
	}
	return singleField(r.th, "map", t)
}
