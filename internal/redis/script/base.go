package script

import (
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"strings"

	"kahuna/internal/redis/script/lua"
)

func (m *machine) baseFunctions() map[string]lua.Native {
	return map[string]lua.Native{
		"assert": baseAssert, "error": baseError, "pcall": basePCall, "xpcall": baseXPCall,
		"load": m.baseLoad, "loadstring": m.baseLoadString,
		"getmetatable": baseGetMetatable, "setmetatable": baseSetMetatable,
		"rawequal": baseRawEqual, "rawget": baseRawGet, "rawset": baseRawSet,
		"next": baseNext, "pairs": traversal(baseNext, nil), "ipairs": traversal(nextIndex, lua.Number(0)),
		"select": baseSelect, "unpack": baseUnpack,
		"tonumber": baseToNumber, "tostring": baseToString, "type": baseType,
		"collectgarbage": baseCollectGarbage, "gcinfo": func(th *lua.Thread) int { return push(th, lua.Number(0)) },
	}
}

// baseCollectGarbage only checks its argument. The Go runtime collects garbage.
func baseCollectGarbage(th *lua.Thread) int {
	if th.Arg(1) != nil && checkOption(th, 1, "stop", "restart", "collect", "count", "step", "setpause", "setstepmul") == "step" {
		return push(th, lua.Bool(true))
	}
	return push(th, lua.Number(0))
}

func baseGetMetatable(th *lua.Thread) int {
	meta := th.Metatable(checkAny(th, 1))
	if meta == nil {
		return push(th, nil)
	}
	if protected := meta.Field("__metatable"); protected != nil {
		return push(th, protected)
	}
	return push(th, meta)
}

func baseSetMetatable(th *lua.Thread) int {
	t := checkTable(th, 1)
	meta, ok := th.Arg(2).(*lua.Table)
	if !ok && (th.Arg(2) != nil || th.Top() < 2) {
		th.ArgError(2, "nil or table expected")
	}
	if th.Metafield(t, "__metatable") != nil {
		th.Errorf("cannot change a protected metatable")
	}
	t.CheckWritable(th)
	t.Metatable = meta
	return push(th, t)
}

func baseNext(th *lua.Thread) int {
	key, value := checkTable(th, 1).Next(th, th.Arg(2))
	if key == nil {
		return push(th, nil)
	}
	return push(th, key, value)
}

// nextIndex is the iterator of ipairs.
func nextIndex(th *lua.Thread) int {
	i := checkInt(th, 2) + 1
	v := checkTable(th, 1).At(i)
	if v == nil {
		return 0
	}
	return push(th, lua.Number(i), v)
}

// traversal returns pairs or ipairs.
func traversal(next lua.Native, start lua.Value) lua.Native {
	iterator := lua.NewFunction(next)
	return func(th *lua.Thread) int { return push(th, iterator, checkTable(th, 1), start) }
}

func baseRawEqual(th *lua.Thread) int {
	return push(th, lua.Bool(lua.RawEqual(th, checkAny(th, 1), checkAny(th, 2))))
}

func baseRawGet(th *lua.Thread) int {
	th.StepString(th.Arg(2))
	return push(th, checkTable(th, 1).Get(checkAny(th, 2)))
}

func baseRawSet(th *lua.Thread) int {
	t := checkTable(th, 1)
	t.Set(th, checkAny(th, 2), checkAny(th, 3))
	return push(th, t)
}

func baseSelect(th *lua.Thread) int {
	count := th.Top() - 1
	if s, ok := th.Arg(1).(lua.String); ok && strings.HasPrefix(string(s), "#") {
		return push(th, lua.Number(count))
	}
	i := checkInt(th, 1)
	switch {
	case i > 0:
		return max(count-i+1, 0)
	case i == 0 || -i > count:
		th.ArgError(1, "index out of range")
	}
	return -i
}

func baseUnpack(th *lua.Thread) int {
	t := checkTable(th, 1)
	from, to := optInt(th, 2, 1), optInt(th, 3, t.Len())
	n := max(to-from+1, 0)
	if n > 0 && th.Top()+n > resultsMax {
		th.Errorf("too many results to unpack")
	}
	th.Step(n)
	for i := from; i <= to; i++ {
		th.Push(t.At(i))
	}
	return n
}

func baseType(th *lua.Thread) int { return pushString(th, lua.TypeName(checkAny(th, 1))) }

func baseToString(th *lua.Thread) int {
	v := checkAny(th, 1)
	if handler := th.Metafield(v, "__tostring"); handler != nil {
		return push(th, th.Apply(handler, v))
	}
	if b, ok := v.(lua.Big); ok {
		text, _ := th.ToString(b)
		th.Charge(len(text))
		v = lua.String(text)
	}
	th.Charge(lua.StringBytes)
	return pushString(th, display(th.State(), v))
}

// display returns the result of tostring for a value without a metamethod.
func display(state *lua.State, v lua.Value) string {
	switch v := v.(type) {
	case nil:
		return "nil"
	case lua.Bool:
		return strconv.FormatBool(bool(v))
	case lua.Null:
		return "userdata: (nil)"
	case lua.String, lua.Number, lua.Numeral, lua.Big:
		s, _ := state.ToString(v)
		return s
	}
	return fmt.Sprintf("%s: %p", lua.TypeName(v), v)
}

func baseToNumber(th *lua.Thread) int {
	base := optInt(th, 2, 10)
	if base == 10 {
		n, _ := th.ToNumeric(checkAny(th, 1))
		return push(th, n)
	}
	s := checkString(th, 1)
	if base < 2 || base > 36 {
		th.ArgError(2, "base out of range")
	}
	th.Step(len(s) / 8)
	return push(th, parseInBase(th, s, base))
}

// mantissaBits is the number of significant bits in a Lua number.
const mantissaBits = 53

// parseInBase parses s like C's strtoul: a negative number wraps, and a huge one saturates unless the
// run is exact. It returns nil if s is no number.
func parseInBase(th *lua.Thread, s string, base int) lua.Value {
	s, negative := strings.CutPrefix(strings.Trim(lua.CString(s), lua.Spaces), "-")
	if !negative {
		s = strings.TrimPrefix(s, "+")
	}
	if base == 16 && len(s) > 2 && strings.EqualFold(s[:2], "0x") {
		s = s[2:]
	}
	const digits = "0123456789abcdefghijklmnopqrstuvwxyz"
	if s == "" || strings.Trim(s, digits[:base]+strings.ToUpper(digits[:base])) != "" {
		return nil
	}
	n, err := strconv.ParseUint(s, base, 64)
	if err != nil {
		if !th.State().KeepsExact() {
			return lua.Number(math.MaxUint64)
		}
		th.Step(len(s) * len(s) / 4096)
		whole, _ := new(big.Int).SetString(s, base)
		if negative {
			whole.Neg(whole)
		}
		return th.FromInt(whole)
	}
	if negative {
		n = -n
	}
	if bits.Len64(n)-bits.TrailingZeros64(n) > mantissaBits && th.State().KeepsExact() {
		return th.FromInt(new(big.Int).SetUint64(n))
	}
	return lua.Number(n)
}
