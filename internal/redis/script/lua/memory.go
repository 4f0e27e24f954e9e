package lua

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"
	"unsafe"
)

// The Go runtime frees the garbage of a run, but cannot say how much memory one run uses. So the
// interpreter charges every allocation to the Meter, and the Meter calls Measure to learn how much of
// that is still in use.
//
// Measure finds the values that the threads can reach. It can run inside any Charge. Go code must
// therefore not be the only holder of a value, or a script could hide memory in every call of a
// recursion:
//
//   - Code that keeps a value in a Go variable while Lua code runs calls Pin.
//   - What a Native charges counts as in use until it returns or calls Release. It need not pin the
//     result that it is building.
//   - A Native that outlives its call, such as an iterator, declares what it holds (NewClosure).
//   - A substring shares the bytes of its string only if it has more than half of them (Substring).
//
// A value that Go code is about to store needs no pin. Measure misses it, and finds it the next time.

// Sizes to charge, in bytes. They are Go's allocations, rounded up.
const (
	// StringBytes is the overhead of a string.
	StringBytes = 32
	// FunctionBytes is the size of a function without upvalues.
	FunctionBytes = 64

	upvalueBytes = 32
	tableBytes   = 80
	slotBytes    = 24  // a value in an array or on the stack, and the number that it may point to
	entryBytes   = 128 // a key outside a table's array
	threadBytes  = 8 << 10
	levelBytes   = 160 // Go stack for one level of nodes
)

// Charge accounts for n bytes that are about to be allocated.
func (t *Thread) Charge(n int) {
	t.allocate(n)
	if t.function != nil && t.function.IsNative() {
		t.held += n
	}
}

// allocate is Charge for memory that Measure can reach at once.
func (t *Thread) allocate(n int) {
	if err := t.state.meter.Allocate(n); err != nil {
		t.Abort(err)
	}
}

// Held returns the bytes that the running Native has charged and not released.
func (t *Thread) Held() int { return t.held }

// Release declares that the running Native no longer holds n of the bytes that it has charged.
func (t *Thread) Release(n int) { t.held -= n }

// Pin makes v count as in use until Unpin, or until the running Native returns.
func (t *Thread) Pin(v Value) { t.pinned = append(t.pinned, v) }

// Unpin undoes the last n calls of Pin.
func (t *Thread) Unpin(n int) { t.pinned = t.pinned[:len(t.pinned)-n] }

// Scratch returns room for n values, which count as in use until the running Native returns.
func (t *Thread) Scratch(n int) []Value {
	t.allocate(tableBytes + slotBytes*n)
	table := &Table{array: make([]Value, n)}
	t.Pin(table)
	return table.array
}

// Substring returns part, a slice of whole, as a value and charges for it. It copies part unless both
// lengths lie between the same powers of two. So no chain of substrings keeps twice its length alive,
// and a loop that consumes a string from one end copies it only once in all.
func (t *Thread) Substring(whole, part string) String {
	if bits.Len(uint(len(part))) == bits.Len(uint(len(whole))) {
		t.Charge(StringBytes)
		return String(part)
	}
	t.Charge(len(part) + StringBytes)
	t.Step(len(part) / 64)
	return String(strings.Clone(part))
}

// Usage is the result of Measure.
type Usage struct {
	// Bytes is the memory in use.
	Bytes int
	// Visits is the number of places that Measure has inspected, which determines its cost.
	Visits int
}

// Measure returns the memory that the run still uses. It also drops the references that Lua code
// cannot reach, so that the Go runtime can free the rest. Call it only during a run.
func (s *State) Measure() Usage {
	s.epoch++
	m := &measurement{epoch: s.epoch}
	s.Globals.mark = s.epoch
	m.table(s.Globals)
	m.value(s.main)
	for _, co := range s.coroutines {
		if co.status == Running || co.status == Normal {
			m.value(co)
		}
	}
	for len(m.pending) > 0 {
		last := len(m.pending) - 1
		v := m.pending[last]
		m.pending = m.pending[:last]
		switch v := v.(type) {
		case *Table:
			m.table(v)
		case *Function:
			m.function(v)
		case *Thread:
			m.thread(v)
		}
	}
	m.addLongStrings()
	m.Visits += len(s.coroutines)
	s.coroutines = slices.DeleteFunc(s.coroutines, func(co *Thread) bool { return co.status == Dead })
	s.abandoned = slices.ContainsFunc(s.coroutines, func(co *Thread) bool { return co.mark != s.epoch })
	return m.Usage
}

// dropCoroutines ends the suspended coroutines that the script can no longer reach. Their goroutines
// would otherwise keep their values alive.
//
// Measure cannot do that itself: inside a Charge, a coroutine may be on its way to the stack or into a
// table, and only a Go variable holds it. Resume calls dropCoroutines instead, at most once for each
// Measure. No coroutine can gain memory without a Resume.
func (s *State) dropCoroutines() {
	s.Measure()
	s.abandoned = false
	s.coroutines = slices.DeleteFunc(s.coroutines, func(co *Thread) bool {
		if co.mark == s.epoch {
			return false
		}
		co.stop()
		co.dropped = true
		return true
	})
	s.aborted = nil // A coroutine ends by aborting.
}

// longString is the length from which Measure counts shared bytes exactly once.
const longString = 64

// measurement is the state of one Measure. A table, function, thread or attachment has been counted
// if its mark is the epoch.
type measurement struct {
	Usage
	epoch uint32
	// pending holds the values that are marked, but whose contents have not been inspected.
	pending []Value
	// recent holds the addresses of some strings that have been counted. It filters out repeated
	// constants and keys. A short string that it misses counts once for each reference.
	recent [256]extent
	// long holds the long strings, which may overlap.
	long []extent
}

// extent is the address range of a string. The addresses are only compared, and Go does not move the
// strings on its heap.
type extent struct{ from, to uintptr }

func (m *measurement) value(v Value) {
	m.Visits++
	switch v := v.(type) {
	case String:
		m.string(string(v))
	case Numeral:
		m.string(string(v))
	case Big:
		m.Bytes += v.size()
	case *cell:
		m.value(v.value)
	case *Table:
		if !v.ReadOnly { // All runs share the libraries.
			m.schedule(v, &v.mark)
		}
	case *Function:
		m.schedule(v, &v.mark)
	case *Thread:
		m.schedule(v, &v.mark)
	}
}

func (m *measurement) values(all []Value) {
	for _, v := range all {
		m.value(v)
	}
}

func (m *measurement) schedule(v Value, mark *uint32) {
	if *mark != m.epoch {
		*mark = m.epoch
		m.pending = append(m.pending, v)
	}
}

func (m *measurement) string(s string) {
	from := uintptr(unsafe.Pointer(unsafe.StringData(s)))
	e := extent{from, from + uintptr(len(s))}
	seen := &m.recent[(from>>4^from>>12^uintptr(len(s)))%uintptr(len(m.recent))]
	if *seen == e {
		return
	}
	*seen = e
	m.Bytes += StringBytes / 2 // The slot that refers to it has room for the other half.
	if len(s) < longString {
		m.Bytes += len(s)
		return
	}
	m.long = append(m.long, e)
}

// addLongStrings adds the size of the union of the long strings.
func (m *measurement) addLongStrings() {
	m.Visits += len(m.long) * bits.Len(uint(len(m.long)))
	slices.SortFunc(m.long, func(a, b extent) int { return cmp.Compare(a.from, b.from) })
	var counted uintptr
	for _, e := range m.long {
		if e.to > counted {
			m.Bytes += int(e.to - max(e.from, counted))
			counted = e.to
		}
	}
}

func (m *measurement) table(t *Table) {
	const unusedEntryBytes = 32
	m.Bytes += tableBytes + slotBytes*cap(t.array) + max(entryBytes*len(t.entries), unusedEntryBytes*cap(t.entries))
	m.values(t.array)
	for _, e := range t.entries {
		m.value(e.key)
		m.value(e.value)
	}
	if t.Metatable != nil {
		m.value(t.Metatable)
	}
}

func (m *measurement) function(f *Function) {
	m.Bytes += FunctionBytes + upvalueBytes*len(f.upvalues)
	for _, c := range f.upvalues {
		m.value(c.value)
	}
	if a := f.attachment; a != nil && a.mark != m.epoch {
		a.mark = m.epoch
		m.Bytes += a.bytes
	}
}

func (m *measurement) thread(t *Thread) {
	if t.IsMain() {
		t.levelsCharged = max(t.levels, freeLevels)
	} else {
		t.levelsCharged = t.levels
		m.Bytes += threadBytes
	}
	m.Bytes += slotBytes*len(t.stack) + levelBytes*t.levels + t.held
	for i := range t.callers {
		m.Bytes += t.callers[i].held
	}
	m.values(t.stack[:t.top]) // They include the functions of all frames.
	m.values(t.pinned)
	m.Visits += (len(t.stack) + cap(t.callers) + cap(t.pinned)) / 8
	clear(t.stack[t.top:])
	clear(t.callers[len(t.callers):cap(t.callers)])
	clear(t.pinned[len(t.pinned):cap(t.pinned)])
}
