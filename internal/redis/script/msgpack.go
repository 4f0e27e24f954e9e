package script

import (
	"encoding/binary"
	"math"
	"math/bits"

	"kahuna/internal/redis/script/lua"
)

// The cmsgpack library encodes MessagePack compatibly with lua-cmsgpack. Tables become arrays or
// maps. Integral numbers become integers, and other numbers become float32 if that is exact.
// Functions, and tables nested deeper than packDepthMax, become nil.
const (
	packDepthMax   = 16
	unpackDepthMax = 1000
)

var msgpackFunctions = map[string]lua.Native{
	"pack": msgpackPack, "unpack": msgpackUnpack, "unpack_one": msgpackUnpackOne, "unpack_limit": msgpackUnpackLimit,
}

func msgpackPack(th *lua.Thread) int {
	if th.Top() == 0 {
		th.ArgError(0, "MessagePack pack needs input.")
	}
	p := &packer{buffer{th: th}}
	for i := 1; i <= th.Top(); i++ {
		p.value(th.Arg(i), 0)
	}
	return p.push()
}

type packer struct{ buffer }

// head appends a type byte and a big-endian number of 1, 2, 4 or 8 bytes.
func (p *packer) head(kind byte, bytes int, n uint64) {
	var buf [9]byte
	binary.BigEndian.PutUint64(buf[1:], n<<(64-8*bytes))
	buf[0] = kind
	p.add(string(buf[:1+bytes]))
}

func (p *packer) value(v lua.Value, depth int) {
	p.th.Step(1)
	switch v := lua.Plain(v).(type) {
	case lua.Big:
		p.big(v)
	case lua.String:
		p.string(string(v))
	case lua.Number:
		p.number(float64(v))
	case lua.Bool:
		if v {
			p.add("\xc3")
		} else {
			p.add("\xc2")
		}
	case *lua.Table:
		if depth == packDepthMax {
			p.add("\xc0")
			return
		}
		p.table(v, depth+1)
	default:
		p.add("\xc0")
	}
}

func (p *packer) string(s string) {
	switch n := uint64(len(s)); {
	case n < 32:
		p.add(string([]byte{0xa0 | byte(n)}))
	case n <= math.MaxUint8:
		p.head(0xd9, 1, n)
	case n <= math.MaxUint16:
		p.head(0xda, 2, n)
	default:
		p.head(0xdb, 4, n)
	}
	p.add(s)
}

func (p *packer) number(f float64) {
	switch n := int64(f); {
	case f >= -1<<63 && f < 1<<63 && float64(n) == f:
		p.integer(n)
	case float64(float32(f)) == f:
		p.head(0xca, 4, uint64(math.Float32bits(float32(f))))
	default:
		p.head(0xcb, 8, math.Float64bits(f))
	}
}

// big writes b as an integer if it is one. It stops the script if that needs more than 64 bits.
func (p *packer) big(b lua.Big) {
	switch whole := b.Trunc(); {
	case !b.IsInteger():
		p.number(lua.Float(b))
	case whole.IsInt64():
		p.integer(whole.Int64())
	case whole.IsUint64():
		p.head(0xcf, 8, whole.Uint64())
	default:
		p.th.Abort(roundingError(b, "MessagePack"))
	}
}

// integer writes the shortest encoding of n.
func (p *packer) integer(n int64) {
	if n >= -32 && n <= math.MaxInt8 {
		p.add(string([]byte{byte(n)}))
		return
	}
	kind, width := byte(0xcc), bits.Len64(uint64(n))
	if n < 0 {
		kind, width = 0xd0, 1+bits.Len64(uint64(^n))
	}
	class := bits.Len(uint(width-1) / 8) // The types for 1, 2, 4 and 8 bytes are consecutive.
	p.head(kind+byte(class), 1<<class, uint64(n))
}

// containerHead writes the header of an array or a map.
func (p *packer) containerHead(n int, short, two, four byte) {
	switch {
	case n <= 15:
		p.add(string([]byte{short | byte(n)}))
	case n <= math.MaxUint16:
		p.head(two, 2, uint64(n))
	default:
		p.head(four, 4, uint64(n))
	}
}

func (p *packer) table(t *lua.Table, depth int) {
	n, array := p.shape(t)
	if array {
		p.containerHead(n, 0x90, 0xdc, 0xdd)
		for i := 1; i <= n; i++ {
			p.value(t.At(i), depth)
		}
		return
	}
	p.containerHead(n, 0x80, 0xde, 0xdf)
	for k, v := range t.All() {
		p.value(k, depth)
		p.value(v, depth)
	}
}

// shape returns the number of keys in t and whether they are exactly 1 to that number.
func (p *packer) shape(t *lua.Table) (keys int, array bool) {
	most := 0.0
	array = true
	p.th.Step(t.Slots())
	for k := range t.All() {
		n, ok := k.(lua.Number)
		array = array && ok && n >= 1 && float64(n) == math.Trunc(float64(n))
		most = max(most, float64(n))
		keys++
	}
	return keys, array && most == float64(keys)
}

// msgpackUnpack returns all values in a string.
func msgpackUnpack(th *lua.Thread) int { return unpackFrom(th, 0, 0, true) }

// msgpackUnpackOne returns the next offset (-1 at the end) and one value.
func msgpackUnpackOne(th *lua.Thread) int {
	return unpackFrom(th, 1, optInt(th, 2, 0), false)
}

// msgpackUnpackLimit returns the next offset and up to a given number of values.
func msgpackUnpackLimit(th *lua.Thread) int {
	return unpackFrom(th, checkInt(th, 2), optInt(th, 3, 0), false)
}

func unpackFrom(th *lua.Thread, limit, offset int, all bool) int {
	s := checkString(th, 1)
	switch {
	case offset < 0 || limit < 0:
		th.Errorf("Invalid request to unpack with offset of %d and limit of %d.", offset, len(s))
	case offset > len(s):
		th.Errorf("Start offset %d greater than input length %d.", offset, len(s))
	}
	all = all || limit == 0 && offset == 0
	u := &unpacker{th: th, s: s, at: offset}
	var values []lua.Value
	for u.at < len(s) && (all || len(values) < limit) {
		if len(values) >= resultsMax {
			th.Errorf("too many results to unpack")
		}
		th.Charge(valueBytes)
		values = append(values, u.value(0))
	}
	if all {
		return push(th, values...)
	}
	next := -1
	if u.at < len(s) {
		next = u.at
	}
	th.Push(lua.Number(next))
	return 1 + push(th, values...)
}

type unpacker struct {
	th *lua.Thread
	s  string
	at int
}

// take consumes n bytes.
func (u *unpacker) take(n uint64) string {
	if n > uint64(len(u.s)-u.at) {
		u.th.Errorf("Missing bytes in input.")
	}
	t := u.s[u.at : u.at+int(n)]
	u.at += int(n)
	return t
}

// number consumes a big-endian unsigned number of n bytes.
func (u *unpacker) number(n uint64) (v uint64) {
	for _, c := range []byte(u.take(n)) {
		v = v<<8 | uint64(c)
	}
	return v
}

func (u *unpacker) value(depth int) lua.Value {
	u.th.Step(1)
	if depth > unpackDepthMax {
		u.th.Errorf("stack overflow (in function mp_decode_to_lua_type)")
	}
	switch c := u.take(1)[0]; {
	case c <= 0x7f || c >= 0xe0:
		return lua.Number(int8(c))
	case c <= 0x8f:
		return u.mapOf(uint64(c&15), depth)
	case c <= 0x9f:
		return u.array(uint64(c&15), depth)
	case c <= 0xbf:
		return u.string(uint64(c & 31))
	case c == 0xc0:
		return nil
	case c == 0xc2 || c == 0xc3:
		return lua.Bool(c == 0xc3)
	case c == 0xca:
		return lua.Number(math.Float32frombits(uint32(u.number(4))))
	case c == 0xcb:
		return lua.Number(math.Float64frombits(u.number(8)))
	case c >= 0xcc && c <= 0xcf:
		n := u.number(1 << (c - 0xcc))
		if n > math.MaxInt64 && u.th.State().KeepsExact() {
			return unsignedValue(u.th, n)
		}
		return u.th.Integer(int64(n)) // As in lua-cmsgpack, values from 2^63 wrap to negative.
	case c >= 0xd0 && c <= 0xd3:
		bytes := 1 << (c - 0xd0)
		return u.th.Integer(int64(u.number(uint64(bytes))<<(64-8*bytes)) >> (64 - 8*bytes))
	case c >= 0xd9 && c <= 0xdb:
		return u.string(u.number(1 << (c - 0xd9)))
	case c == 0xdc || c == 0xdd:
		return u.array(u.number(2<<(c-0xdc)), depth)
	case c == 0xde || c == 0xdf:
		return u.mapOf(u.number(2<<(c-0xde)), depth)
	}
	u.th.Errorf("Bad data format in input.")
	return nil
}

func (u *unpacker) string(n uint64) lua.Value {
	return u.th.Substring(u.s, u.take(n))
}

// array and mapOf do not preallocate from the declared length, which is untrusted.

func (u *unpacker) array(n uint64, depth int) lua.Value {
	t := lua.NewTable(u.th)
	for i := range n {
		t.SetAt(u.th, int(i)+1, u.value(depth+1))
	}
	return t
}

func (u *unpacker) mapOf(n uint64, depth int) lua.Value {
	t := lua.NewTable(u.th)
	for range n {
		key := u.value(depth + 1)
		value := u.value(depth + 1)
		t.Set(u.th, key, value)
	}
	return t
}
