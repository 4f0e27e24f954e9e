package script

import (
	"math/big"
	"strconv"

	lua "github.com/yuin/gopher-lua"

	"kahuna/internal/redis/resp"
)

const (
	depthReply   = 128    // maximum nesting of a reply
	bigDigitsMax = 10_000 // maximum digits of a big number; parsing takes quadratic time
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
// run itself.
func (c *converter) charge(v lua.LValue) error {
	m, size := c.m, c.w.Len()-c.start
	if s, ok := v.(lua.LString); ok {
		size += len(s)
	}
	limits := &m.engine.limits
	switch {
	case size > limits.ReplyBytes:
		return limitError("its reply is too large (limit %d bytes)", limits.ReplyBytes)
	case int64(size) > limits.MemoryBytes:
		return limitError("its reply is too large (script-memory-bytes-max is %d bytes)", limits.MemoryBytes)
	case size > c.granted+freeBytes:
		more := max(size-c.granted, grantBytes)
		if err := m.reserve(int64(more)); err != nil {
			return err
		}
		c.granted += more
	}
	steps := 1 + (size-c.charged)/1024
	c.charged = max(size, c.charged)
	return m.spend(max(steps, 1))
}

// write appends the reply for v.
func (c *converter) write(v lua.LValue) error {
	if err := c.charge(v); err != nil {
		return err
	}
	switch v := v.(type) {
	case lua.LString:
		c.w.BulkString(string(v))
	case lua.LNumber:
		c.w.Int(integer(float64(v)))
	case lua.LBool:
		c.bool(bool(v))
	case *lua.LTable:
		if c.depth++; c.depth > depthReply {
			return errReplyDepth
		}
		defer func() { c.depth-- }()
		return c.table(v)
	default:
		c.w.Null()
	}
	return nil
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

func (c *converter) table(t *lua.LTable) error {
	if s, ok := t.RawGetString("err").(lua.LString); ok {
		c.w.Error(string(s))
		return nil
	}
	if s, ok := t.RawGetString("ok").(lua.LString); ok {
		c.w.SimpleString(string(s))
		return nil
	}
	if n, ok := t.RawGetString("double").(lua.LNumber); ok {
		c.double(float64(n))
		return nil
	}
	if pairs, ok := t.RawGetString("map").(*lua.LTable); ok {
		return c.pairs(pairs, true)
	}
	if members, ok := t.RawGetString("set").(*lua.LTable); ok {
		return c.pairs(members, false)
	}
	if s, ok := t.RawGetString("big_number").(lua.LString); ok {
		c.bigNumber(string(s))
		return nil
	}
	if v, ok := t.RawGetString("verbatim_string").(*lua.LTable); ok {
		s, ok1 := text(v.RawGetString("string"))
		format, ok2 := text(v.RawGetString("format"))
		if ok1 && ok2 {
			c.w.Verbatim((format + "   ")[:3], s)
			return nil
		}
	}
	return c.array(t)
}

// array writes the elements up to the first nil.
func (c *converter) array(t *lua.LTable) error {
	n := 0
	for t.RawGet(lua.LNumber(n+1)) != lua.LNil {
		n++
	}
	c.w.Array(n)
	for i := 1; i <= n; i++ {
		if err := c.write(t.RawGet(lua.LNumber(i))); err != nil {
			return err
		}
	}
	return nil
}

func (c *converter) pairs(t *lua.LTable, values bool) error {
	n := 0
	for k, _ := t.Next(lua.LNil); k != lua.LNil; k, _ = t.Next(k) {
		n++
	}
	if values {
		c.w.Map(n)
	} else {
		c.w.Set(n)
	}
	for k, v := t.Next(lua.LNil); k != lua.LNil; k, v = t.Next(k) {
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
func (c *converter) double(n float64) {
	if c.w.Proto() == resp.RESP2 {
		c.w.Bulk(appendNumber(nil, n, argDigits))
		return
	}
	c.w.Double(n)
}

func (c *converter) bigNumber(s string) {
	if len(s) <= bigDigitsMax {
		if n, ok := new(big.Int).SetString(s, 10); ok {
			c.w.BigNumber(n)
			return
		}
	}
	c.w.BulkString(s)
}

// reader converts a command's reply to a Lua value, as Redis does.
type reader struct {
	m *machine
	l *lua.LState
	d resp.Decoder
}

// value reads one reply.
func (r *reader) value() (lua.LValue, error) {
	t, err := r.d.Next()
	if err != nil {
		return nil, err
	}
	switch t.Kind {
	case '+':
		return r.single("ok", lua.LString(t.Text)), nil
	case '-', '!':
		return r.single("err", lua.LString(t.Text)), nil
	case '_':
		return lua.LNil, nil
	case '#':
		return lua.LBool(t.Int == 1), nil
	case ',':
		n, err := strconv.ParseFloat(string(t.Text), 64)
		return r.single("double", lua.LNumber(n)), err
	case '(':
		return r.single("big_number", lua.LString(t.Text)), nil
	case ':':
		return lua.LNumber(t.Int), nil
	case '$', '=':
		return r.bulk(t), nil
	case '*', '~', '%':
		return r.aggregate(t.Kind, t.Int)
	}
	return nil, resp.ErrMalformed
}

func (r *reader) single(name string, v lua.LValue) lua.LValue {
	t := &lua.LTable{Metatable: lua.LNil}
	t.RawSetString(name, v)
	return t
}

func (r *reader) bulk(token resp.Token) lua.LValue {
	if token.Int < 0 {
		return lua.LFalse
	}
	s := lua.LString(token.Text)
	if token.Kind == '$' || len(s) < 4 {
		return s
	}
	t := r.m.l.NewTable()
	t.RawSetString("format", s[:3])
	t.RawSetString("string", s[4:])
	return r.single("verbatim_string", t)
}

// aggregate reads an array, set or map. A set or map is wrapped in a table with the single field
// "set" or "map".
func (r *reader) aggregate(kind byte, n int64) (lua.LValue, error) {
	if n < 0 {
		return lua.LFalse, nil
	}
	r.m.charge(r.l, int(n)*2*valueBytes+tableBytes)
	if kind != '*' {
		r.m.charge(r.l, int(n)*fieldBytes)
	}
	t := &lua.LTable{Metatable: lua.LNil}
	for i := range n {
		k, err := r.value()
		if err != nil {
			return nil, err
		}
		v := lua.LValue(lua.LTrue)
		switch kind {
		case '*':
			t.RawSetInt(int(i)+1, k)
			continue
		case '%':
			if v, err = r.value(); err != nil {
				return nil, err
			}
		}
		if k != lua.LNil {
			t.RawSet(k, v)
		}
	}
	switch kind {
	case '~':
		return r.single("set", t), nil
	case '%':
		return r.single("map", t), nil
	}
	return t, nil
}
