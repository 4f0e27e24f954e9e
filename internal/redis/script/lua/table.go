package lua

import (
	"iter"
	"math/bits"
	"slices"
)

// Table is a Lua table. The zero value is an empty table.
//
// The keys 1 to len(array) live in the array, and all others in entries. A traversal visits the
// array in order and then the entries in the order of insertion. Redis visits the latter in the
// order of its hash table.
//
// The length of a table with holes depends on the size of the array. That size therefore follows
// the rule that Lua's authors describe in "The Implementation of Lua 5.0": when a new key finds no
// room, the array gets the largest size that is a power of two and more than half used.
type Table struct {
	array []Value
	// entries keeps a removed key, with a nil value, so that a traversal can continue from it.
	entries []entry
	// positions maps each key to its index in entries. It is nil while a linear search is faster.
	positions map[Value]int32
	// live is the number of entries with a value.
	live int32
	// room is the number of live entries at which a new key causes a resize.
	room int32

	// Metatable may be nil.
	Metatable *Table
	// ReadOnly makes every store raise an error.
	ReadOnly bool
	// hasNumerals is set once a Numeral has been a key.
	hasNumerals bool
	mark        uint32 // see measurement
}

type entry struct{ key, value Value }

const (
	linearSearchMax = 8       // entries
	arrayBitsMax    = 26      // the array has at most 2^26 slots
	exactMax        = 1 << 52 // twice this index is still an exact number
)

// Get returns the value of key, without metamethods.
func (t *Table) Get(key Value) Value {
	if slot := t.arraySlot(key); slot != nil {
		return *slot
	}
	if i := t.find(key); i >= 0 {
		return t.entries[i].value
	}
	return nil
}

// At returns the value of an integer key.
func (t *Table) At(i int) Value {
	if uint(i-1) < uint(len(t.array)) {
		return t.array[i-1]
	}
	if t.live == 0 {
		return nil
	}
	return t.Get(Number(i))
}

// Field returns the value of a string key.
func (t *Table) Field(name string) Value {
	if t.live == 0 {
		return nil
	}
	return t.Get(String(name))
}

func (t *Table) arraySlot(key Value) *Value {
	n, ok := key.(Number)
	if !ok || !(n >= 1 && n <= Number(len(t.array))) || Number(int(n)) != n {
		return nil
	}
	return &t.array[int(n)-1]
}

// find returns the index in entries of key or of one of its aliases (see Numeral), or -1.
func (t *Table) find(key Value) int {
	i := t.position(key)
	if _, isNumeral := key.(Numeral); i < 0 && (isNumeral || t.hasNumerals) {
		return t.findAlias(key)
	}
	return i
}

// position returns the index of key in entries, or -1.
func (t *Table) position(key Value) int {
	if t.positions != nil {
		if i, ok := t.positions[key]; ok {
			return int(i)
		}
		return -1
	}
	for i := range t.entries {
		if t.entries[i].key == key {
			return i
		}
	}
	return -1
}

// Len returns a border: an index that is 0 or has a value, and whose successor has none.
func (t *Table) Len() int {
	used, unused := 0, len(t.array)
	if unused == 0 || t.array[unused-1] != nil {
		used, unused = unused, unused+1
		for unused < exactMax && t.At(unused) != nil {
			used, unused = unused, 2*unused
		}
	}
	for unused-used > 1 {
		middle := (used + unused) / 2
		if t.At(middle) == nil {
			unused = middle
		} else {
			used = middle
		}
	}
	return used
}

// SequenceLen returns the number of values before the first hole, in linear time.
func (t *Table) SequenceLen() int {
	n := 0
	for t.At(n+1) != nil {
		n++
	}
	return n
}

// Slots returns the number of places that a traversal inspects.
func (t *Table) Slots() int { return len(t.array) + len(t.entries) }

// All iterates over the keys and values. The caller must charge for Slots.
func (t *Table) All() iter.Seq2[Value, Value] {
	return func(yield func(Value, Value) bool) {
		for i := t.nextUsed(0); i < t.Slots(); i = t.nextUsed(i + 1) {
			if !yield(t.slot(i)) {
				return
			}
		}
	}
}

// nextUsed returns the first slot at or after i that has a value, or Slots.
func (t *Table) nextUsed(i int) int {
	for i < len(t.array) && t.array[i] == nil {
		i++
	}
	for i >= len(t.array) && i < t.Slots() && t.entries[i-len(t.array)].value == nil {
		i++
	}
	return i
}

func (t *Table) slot(i int) (key, value Value) {
	if i < len(t.array) {
		return Number(i + 1), t.array[i]
	}
	e := t.entries[i-len(t.array)]
	return e.key, e.value
}

// Next returns the key after key in a traversal, and its value. Nil starts and ends the traversal.
func (t *Table) Next(th *Thread, key Value) (Value, Value) {
	from := 0
	switch {
	case key == nil:
	case t.arraySlot(key) != nil:
		from = int(key.(Number))
	default:
		th.StepString(key)
		i := t.find(key)
		if i < 0 {
			th.Fail("invalid key to 'next'")
		}
		from = len(t.array) + i + 1
	}
	i := t.nextUsed(from)
	th.Step((i - from) / 16)
	if i == t.Slots() {
		return nil, nil
	}
	return t.slot(i)
}

// Set stores a value without metamethods. It charges th for the work and raises errors in it.
func (t *Table) Set(th *Thread, key, value Value) {
	t.CheckWritable(th)
	if slot := t.arraySlot(key); slot != nil {
		*slot = value
		return
	}
	th.StepString(key)
	i := t.find(key)
	if i < 0 {
		t.insert(th, key, value)
		return
	}
	e := &t.entries[i]
	if e.value == nil {
		t.live++
	}
	if value == nil {
		t.live--
	}
	e.value = value
}

// SetAt is Set for an integer key.
func (t *Table) SetAt(th *Thread, i int, value Value) {
	if uint(i-1) < uint(len(t.array)) && !t.ReadOnly {
		t.array[i-1] = value
		return
	}
	t.Set(th, Number(i), value)
}

// CheckWritable raises an error if t is read-only.
func (t *Table) CheckWritable(th *Thread) {
	if t.ReadOnly {
		th.Fail("Attempt to modify a readonly table")
	}
}

func checkKey(th *Thread, key Value) {
	if key == nil {
		th.Fail("table index is nil")
	}
	if n, ok := key.(Number); ok && n != n {
		th.Fail("table index is NaN")
	}
}

// insert adds a key that has neither an array slot nor an entry.
func (t *Table) insert(th *Thread, key, value Value) {
	checkKey(th, key)
	// Redis makes room even for a nil, which shows in the length of a table that is filled with holes.
	if _, isNumber := key.(Number); t.live >= t.room && (value != nil || isNumber) {
		t.resize(th, key)
		if slot := t.arraySlot(key); slot != nil {
			*slot = value
			return
		}
	}
	if value == nil {
		return
	}
	if len(t.entries) >= 2*int(t.live)+linearSearchMax {
		t.compact(th)
	}
	t.appendEntry(th, key, value)
}

func (t *Table) appendEntry(th *Thread, key, value Value) {
	th.Charge(entryBytes)
	if _, isNumeral := key.(Numeral); isNumeral {
		t.hasNumerals = true
	}
	t.entries = append(t.entries, entry{key, value})
	t.live++
	switch {
	case t.positions != nil:
		t.positions[key] = int32(len(t.entries) - 1)
	case len(t.entries) > linearSearchMax:
		t.compact(th)
	}
}

// compact drops the entries of removed keys and rebuilds positions.
func (t *Table) compact(th *Thread) {
	th.Step(len(t.entries))
	t.entries = slices.DeleteFunc(t.entries, func(e entry) bool { return e.value == nil })
	t.live = int32(len(t.entries))
	t.positions = nil
	if len(t.entries) <= linearSearchMax {
		return
	}
	t.positions = make(map[Value]int32, len(t.entries))
	for i, e := range t.entries {
		th.StepString(e.key)
		t.positions[e.key] = int32(i)
	}
}

// resize chooses the size of the array and the room for entries, for the present keys and newKey.
func (t *Table) resize(th *Thread, newKey Value) {
	th.Step(t.Slots() / 8)
	// byBits[b] counts the integer keys that need an array of 2^b slots.
	var byBits [arrayBitsMax + 1]int32
	count := func(key Value) {
		if n, ok := key.(Number); ok && n >= 1 && n <= 1<<arrayBitsMax && Number(int(n)) == n {
			byBits[bits.Len(uint(n)-1)]++
		}
	}
	keys := t.live + 1
	for i, v := range t.array {
		if v != nil {
			byBits[bits.Len(uint(i))]++
			keys++
		}
	}
	for _, e := range t.entries {
		if e.value != nil {
			count(e.key)
		}
	}
	count(newKey)
	var size, inArray, below int32
	for b := 0; b <= arrayBitsMax && 1<<b < 2*keys; b++ {
		below += byBits[b]
		if 2*below > 1<<b {
			size, inArray = 1<<b, below
		}
	}
	t.room = int32(ceilPowerOfTwo(int(keys - inArray)))
	t.resizeArray(th, int(size))
}

// resizeArray sets the size of the array, and moves keys between it and the entries.
func (t *Table) resizeArray(th *Thread, size int) {
	old := t.array
	if size <= len(old) {
		t.array = old[:size]
		for i, v := range old[size:] {
			if v != nil {
				t.appendEntry(th, Number(size+i+1), v)
			}
		}
		clear(old[size:])
		return
	}
	th.Charge(slotBytes * (size - len(old)))
	t.array = make([]Value, size)
	copy(t.array, old)
	moved := false
	for i, e := range t.entries {
		if slot := t.arraySlot(e.key); slot != nil {
			*slot = e.value
			t.entries[i].value = nil
			moved = true
		}
	}
	if moved {
		t.compact(th)
	}
}

func ceilPowerOfTwo(n int) int {
	if n == 0 {
		return 0
	}
	return 1 << bits.Len(uint(n-1))
}

// NewTable returns an empty table and charges th for it.
func NewTable(th *Thread) *Table {
	th.Charge(tableBytes)
	return &Table{}
}

// NewSequence returns a table in the state that appending n values would leave. The caller fills it
// with SetAt.
func NewSequence(th *Thread, n int) *Table {
	t := NewTable(th)
	t.resizeArray(th, ceilPowerOfTwo(n))
	return t
}
