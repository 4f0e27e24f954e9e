package script

import (
	"kahuna/internal/redis/script/lua"
)

var tableFunctions = map[string]lua.Native{
	"concat": tableConcat, "foreach": tableForeach, "foreachi": tableForeachi, "getn": tableGetn, "insert": tableInsert,
	"maxn": tableMaxn, "remove": tableRemove, "setn": tableSetn, "sort": tableSort,
}

func tableGetn(th *lua.Thread) int { return push(th, lua.Number(checkTable(th, 1).Len())) }

func tableSetn(th *lua.Thread) int {
	checkTable(th, 1)
	th.Errorf("'setn' is obsolete")
	return 0
}

func tableMaxn(th *lua.Thread) int {
	t := checkTable(th, 1)
	th.Step(t.Slots())
	var most lua.Value = lua.Number(0)
	for key := range t.All() {
		if lua.TypeName(key) == "number" && lua.Less(th, most, key) {
			most = key
		}
	}
	return push(th, most)
}

func tableInsert(th *lua.Thread) int {
	t := checkTable(th, 1)
	end := t.Len() + 1
	at := end
	switch th.Top() {
	case 2:
	case 3:
		at = checkInt(th, 2)
	default:
		th.Errorf("wrong number of arguments to 'insert'")
	}
	th.Step(max(end-at, 0) / 4)
	for i := end; i > at; i-- {
		t.SetAt(th, i, t.At(i-1))
	}
	t.SetAt(th, at, th.Arg(th.Top()))
	return 0
}

func tableRemove(th *lua.Thread) int {
	t := checkTable(th, 1)
	last := t.Len()
	at := optInt(th, 2, last)
	if at < 1 || at > last {
		return 0
	}
	th.Step((last - at) / 4)
	removed := t.At(at)
	for i := at; i < last; i++ {
		t.SetAt(th, i, t.At(i+1))
	}
	t.SetAt(th, last, nil)
	return push(th, removed)
}

func tableConcat(th *lua.Thread) int {
	separator := optString(th, 2, "")
	t := checkTable(th, 1)
	from, to := optInt(th, 3, 1), optInt(th, 4, t.Len())
	b := buffer{th: th}
	for i := from; i <= to; i++ {
		th.Step(1)
		s, ok := th.ToString(t.At(i))
		if !ok {
			th.Errorf("invalid value (%s) at index %d in table for 'concat'", lua.TypeName(t.At(i)), i)
		}
		b.add(s)
		if i < to {
			b.add(separator)
		}
	}
	return b.push()
}

// tableSort sorts a copy, because the comparison function may modify the table. Lua leaves the
// order of equal elements open; here they keep their order.
func tableSort(th *lua.Thread) int {
	t := checkTable(th, 1)
	less := func(a, b lua.Value) bool { return lua.Less(th, a, b) }
	if th.Arg(2) != nil {
		f := checkFunction(th, 2)
		less = func(a, b lua.Value) bool { return lua.Truth(th.Apply(f, a, b)) }
	}
	n := t.Len()
	all, scratch := th.Scratch(n), th.Scratch(n/2)
	for i := range all {
		all[i] = t.At(i + 1)
	}
	mergeSort(all, scratch, func(a, b lua.Value) bool {
		th.Step(1)
		return less(a, b)
	})
	for i, v := range all {
		t.SetAt(th, i+1, v)
	}
	return 0
}

// mergeSort is a stable sort that needs scratch space for half of the values. Unlike the stable
// sorts of the standard library, it takes O(n log n) time.
func mergeSort(values, scratch []lua.Value, less func(a, b lua.Value) bool) {
	if len(values) < 2 {
		return
	}
	left, right := values[:len(values)/2], values[len(values)/2:]
	mergeSort(left, scratch, less)
	mergeSort(right, scratch, less)
	left = append(scratch[:0], left...)
	// When left is used up, the rest of right is already in place.
	for i := 0; len(left) > 0; i++ {
		if len(right) > 0 && less(right[0], left[0]) {
			values[i], right = right[0], right[1:]
		} else {
			values[i], left = left[0], left[1:]
		}
	}
}

func tableForeach(th *lua.Thread) int {
	t, f := checkTable(th, 1), checkFunction(th, 2)
	for key, value := t.Next(th, nil); key != nil; key, value = t.Next(th, key) {
		th.Pin(key)
		if result := th.Apply(f, key, value); result != nil {
			return push(th, result)
		}
		th.Unpin(1)
	}
	return 0
}

func tableForeachi(th *lua.Thread) int {
	t, f := checkTable(th, 1), checkFunction(th, 2)
	for i := range t.Len() {
		if result := th.Apply(f, lua.Number(i+1), t.At(i+1)); result != nil {
			return push(th, result)
		}
	}
	return 0
}
