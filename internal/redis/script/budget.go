package script

import (
	"context"
	"math"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// budget limits one run. All Lua threads of the run share it, each through its own hook.
type budget struct {
	engine   *Engine
	ctx      context.Context // the caller's context
	steps    int64
	left     int64 // steps until the next check of the limits
	bytes    int64 // bytes allocated
	granted  int64 // reserved from the engine; at least bytes - freeBytes
	deadline time.Time
	granter  TimeGranter          // extends the deadline; may be nil
	kills    uint64               // the engine's kill count at the start of the run
	fatal    error                // the reason why the run must stop
	shared   map[*lua.LTable]bool // read-only tables that outlive the run
}

// Sizes to charge, in bytes. They are Go's allocations, rounded up.
const (
	valueBytes   = 16  // an array or stack slot
	fieldBytes   = 160 // a new key in a table
	tableBytes   = 128
	closureBytes = 128
	stringBytes  = 32        // overhead of a string
	threadBytes  = 16 << 10  // a coroutine
	freeBytes    = 16 << 10  // what a run may allocate without a reservation
	grantBytes   = 256 << 10 // the minimum reservation
	checkSteps   = 4096      // steps between checks of the limits
)

// hook is the context of one Lua thread. The VM calls its Done method before every instruction.
type hook struct {
	*budget
	machine *lua.LState
}

// Deadline implements context.Context.
func (h *hook) Deadline() (time.Time, bool) { return time.Time{}, false }

// Err returns the reason why the run must stop.
func (h *hook) Err() error { return h.fatal }

// Value implements context.Context.
func (h *hook) Value(any) any { return nil }

// Done charges and checks the next instruction. It raises a Lua error or returns a channel that is
// never ready.
func (h *hook) Done() <-chan struct{} {
	h.step(h.machine, 1)
	h.inspect()
	return nil
}

// step charges n steps. It raises a Lua error if the run must stop.
func (m *budget) step(l *lua.LState, n int) {
	if m.left -= int64(n); m.left >= 0 && m.fatal == nil {
		return
	}
	if err := m.spend(0); err != nil {
		l.RaiseError("%s", err.Error())
	}
}

// spend charges n steps and returns the reason why the run must stop, if there is one.
func (m *budget) spend(n int) error {
	if m.left -= int64(n); m.left < 0 && m.fatal == nil {
		m.steps += checkSteps - m.left
		m.left = checkSteps
		m.fatal = m.check()
	}
	return m.fatal
}

func (m *budget) overdue() bool {
	late := m.engine.now().Sub(m.deadline)
	return late > 0 && (m.granter == nil || late > m.granter.ExtraTime())
}

func (m *budget) check() error {
	limits := &m.engine.limits
	switch {
	case m.steps > limits.Steps:
		return limitError("it exceeded script-steps-max (%d steps)", limits.Steps)
	case m.overdue():
		return limitError("it exceeded script-time-ms-max (%d milliseconds)", limits.Time.Milliseconds())
	case m.engine.kills.Load() != m.kills:
		return errKilled
	case m.ctx.Err() != nil:
		return m.ctx.Err()
	}
	return nil
}

var errKilled = limitError("killed by SCRIPT KILL")

// charge accounts for n bytes that are about to be allocated. It raises a Lua error if they exceed
// a limit.
func (m *budget) charge(l *lua.LState, n int) {
	if m.bytes += int64(n); n >= 0 && m.bytes <= m.granted+freeBytes && m.fatal == nil {
		return
	}
	if m.fatal == nil {
		m.fatal = m.grant(int64(n))
	}
	if m.fatal != nil {
		l.RaiseError("%s", m.fatal.Error())
	}
}

func (m *budget) grant(n int64) error {
	e := m.engine
	if n < 0 || m.bytes > e.limits.MemoryBytes {
		return limitError("it exceeded script-memory-bytes-max (%d bytes)", e.limits.MemoryBytes)
	}
	return m.reserve(max(n, grantBytes))
}

// reserve takes memory from the total of all running scripts.
func (m *budget) reserve(more int64) error {
	e := m.engine
	if e.used.Add(more) > e.limits.TotalBytes {
		e.used.Add(-more)
		return limitError("the running scripts together exceeded scripts-memory-bytes-max (%d bytes); try again later", e.limits.TotalBytes)
	}
	m.granted += more
	return nil
}

// release returns the run's reserved memory to the engine.
func (m *budget) release() {
	m.engine.used.Add(-m.granted)
	m.granted = 0
}

// inspect decodes the next instruction, charges its allocations and rejects writes to shared
// tables.
func (h *hook) inspect() {
	fn, pc := nextInstruction(h.machine)
	if fn.IsG {
		return // called while creating a coroutine, not for an instruction
	}
	inst := fn.Proto.Code[pc]
	a, b, c := int(inst>>18)&0xff, int(inst&0x1ff), int(inst>>9)&0x1ff
	switch int(inst >> 26) {
	case lua.OP_SETTABLE, lua.OP_SETTABLEKS:
		key := h.operand(fn, b)
		h.chargeString(key)
		h.checkStore(h.register(a), key)
	case lua.OP_SETGLOBAL:
		h.machine.RaiseError(errReadonly)
	case lua.OP_NEWTABLE:
		h.charge(h.machine, tableBytes+valueBytes*b+fieldBytes*c)
	case lua.OP_SETLIST:
		if b == 0 {
			b = h.machine.GetTop()
		}
		h.charge(h.machine, 2*valueBytes*b)
		h.step(h.machine, b)
	case lua.OP_CLOSURE:
		h.charge(h.machine, closureBytes)
	case lua.OP_VARARG, lua.OP_CALL, lua.OP_TAILCALL:
		// Only these instructions move many values at once; each value costs a step. A vararg
		// function that does not use "..." also receives the values as a table.
		if n := h.machine.GetTop(); b == 0 && n > 16 {
			h.step(h.machine, n)
			h.charge(h.machine, valueBytes*n)
		}
	case lua.OP_LEN:
		h.step(h.machine, h.lenSteps(h.register(b)))
	case lua.OP_GETTABLE:
		h.chargeString(h.operand(fn, c))
	case lua.OP_UNM:
		h.chargeString(h.operand(fn, b))
	case lua.OP_EQ, lua.OP_LT, lua.OP_LE, lua.OP_ADD, lua.OP_SUB, lua.OP_MUL, lua.OP_DIV, lua.OP_MOD, lua.OP_POW:
		h.chargeString(h.operand(fn, b))
		h.chargeString(h.operand(fn, c))
	}
}

// chargeString charges for comparing, hashing or parsing a long string.
func (h *hook) chargeString(v lua.LValue) {
	if s, ok := v.(lua.LString); ok && len(s) > 1024 {
		h.step(h.machine, len(s)/64)
	}
}

// lenSteps returns the cost of the length operator, which scans back over trailing nils in the
// array.
func (h *hook) lenSteps(v lua.LValue) int {
	if t, ok := v.(*lua.LTable); ok {
		return (arrayLen(t) - t.Len()) / 8
	}
	return 0
}

func (h *hook) register(i int) lua.LValue { return h.machine.Get(i + 1) }

const constant = 256 // the operand bit that marks a constant

func (h *hook) operand(fn *lua.LFunction, i int) lua.LValue {
	if i&constant != 0 {
		return fn.Proto.Constants[i&^constant]
	}
	return h.register(i)
}

const (
	errReadonly = "Attempt to modify a readonly table"
	chainMax    = 100 // maximum length of a __newindex chain
)

// checkStore checks and charges target[key] = ..., following __newindex as the VM will.
func (h *hook) checkStore(target, key lua.LValue) {
	for range chainMax {
		t, ok := target.(*lua.LTable)
		if !ok {
			return // an error, or a value whose built-in metatable has no __newindex
		}
		if t.RawGet(key) == lua.LNil {
			if mt, ok := t.Metatable.(*lua.LTable); ok {
				if next := mt.RawGetString("__newindex"); next != lua.LNil {
					target = next
					continue
				}
			}
			h.grow(h.machine, t, key)
		}
		if h.shared[t] {
			h.machine.RaiseError(errReadonly)
		}
		return
	}
}

// writable raises an error if t is shared. Library functions call it before they modify a table.
func (m *budget) writable(l *lua.LState, t *lua.LTable) {
	if m.shared[t] {
		l.Error(lua.LString(errReadonly), 0)
	}
}

// grow charges for a new key. An integer key below lua.MaxArrayIndex extends the array up to that
// index.
func (m *budget) grow(l *lua.LState, t *lua.LTable, key lua.LValue) {
	n, ok := key.(lua.LNumber)
	if !ok || n < 1 || float64(n) != math.Trunc(float64(n)) || n > math.MaxInt32 {
		m.charge(l, fieldBytes)
		return
	}
	i, used := int(n), arrayLen(t)
	switch {
	case i >= lua.MaxArrayIndex:
		if t.RawGetInt(i-1) != lua.LNil {
			l.RaiseError("table overflow")
		}
		m.charge(l, fieldBytes)
	case i > used:
		m.charge(l, 2*valueBytes*(i-used))
		m.step(l, (i-used)/8)
	}
}

// init lowers the index below which gopher-lua stores integer keys in an array, where t[n] = v on
// an empty table allocates n slots. gopher-lua offers only this global setting. An array that
// reaches the limit raises an error, so a table never reports a wrong length.
func init() { lua.MaxArrayIndex = 1 << 20 }
