package lua

import (
	"slices"
)

// Limits of one thread. The first two are about those of Redis.
const (
	callsMax  = 20_000
	nestedMax = 200     // calls by Natives, metamethods and iterators, and resumes
	levelsMax = 1 << 20 // keeps the Go stack far below the runtime's limit

	callLevels = 3   // Go frames of a call, apart from those of nodes
	freeLevels = 256 // levels that the main thread is not charged for
)

// Thread is the main thread of a State, or a coroutine.
type Thread struct {
	state *State
	stack []Value
	top   int // the first unused position in stack

	frame           // of the running function
	callers []frame // outermost first

	// levels is the sum of the heights of the running functions.
	levels int
	// levelsCharged is the highest value of levels that has been paid for.
	levelsCharged int
	// nested counts the calls that a yield cannot cross, in this thread and those that resumed it.
	nested int
	// label is the target of the running goto.
	label string
	// pinned holds the values that are in use although they may not be on the stack.
	pinned []Value
	mark   uint32 // see measurement

	coroutine
}

// frame is a call in progress.
type frame struct {
	function *Function // nil in the outermost frame
	// callee is the expression that named a Native at the call, or nil.
	callee expr
	// base is the stack position of the first local variable, or of a Native's first argument.
	base int
	// varargs is the number of values of "...". They lie just below base.
	varargs int
	// line is the source line of the last operation that can raise an error.
	line int
	// tailCalls is the number of functions that this one has replaced.
	tailCalls int
	// discarding is set while the function makes a call whose results it does not use.
	discarding bool
	// held is the bytes that a Native has charged and not released.
	held int
}

func (f *frame) isLua() bool { return f.function != nil && !f.function.IsNative() }

// Top returns the number of values on the running Native's stack, which starts with its arguments.
func (t *Thread) Top() int { return t.top - t.base }

// ResultsUnused reports whether the running Native was called as a statement.
func (t *Thread) ResultsUnused() bool { return t.callers[len(t.callers)-1].discarding }

// SetTop drops values or adds nils so that Top returns n.
func (t *Thread) SetTop(n int) { t.setTop(t.base + n) }

// Arg returns the running Native's argument i, counted from 1, or nil if there is none.
func (t *Thread) Arg(i int) Value {
	if i > t.Top() {
		return nil
	}
	return t.stack[t.base+i-1]
}

// Push pushes v.
func (t *Thread) Push(v Value) {
	if t.top == len(t.stack) {
		t.grow(t.top + 1)
	}
	t.stack[t.top] = v
	t.top++
}

// Pop removes and returns the last value.
func (t *Thread) Pop() Value {
	t.top--
	return t.stack[t.top]
}

// Insert inserts v so that it becomes argument i.
func (t *Thread) Insert(i int, v Value) { t.insert(t.base+i-1, v) }

func (t *Thread) insert(at int, v Value) {
	t.Push(nil)
	copy(t.stack[at+1:t.top], t.stack[at:])
	t.stack[at] = v
}

// grow makes the stack hold at least size values.
func (t *Thread) grow(size int) {
	size = max(size, 2*len(t.stack))
	t.allocate(slotBytes * size)
	t.stack = slices.Grow(t.stack, size-len(t.stack))[:size]
}

func (t *Thread) setTop(top int) {
	if top > len(t.stack) {
		t.grow(top)
	}
	for i := t.top; i < top; i++ {
		t.stack[i] = nil
	}
	t.top = top
}

func (t *Thread) pushValues(values []Value) {
	t.Step(len(values) / 4)
	if top := t.top + len(values); top > len(t.stack) {
		t.grow(top)
	}
	t.top += copy(t.stack[t.top:], values)
}

// popInto pops the values from the position first and stores them from the position to.
func (t *Thread) popInto(to, first int) {
	for i, v := range t.stack[first:t.top] {
		t.stack[to+i] = v
	}
	t.top = first
}

// takeFirst pops the values from the position first and returns the first of them, or nil.
func (t *Thread) takeFirst(first int) Value {
	if t.top == first {
		return nil
	}
	t.top = first
	return t.stack[first]
}

// moveDown moves the values from the position first to the position to, and drops those between.
func (t *Thread) moveDown(to, first int) {
	n := t.top - first
	t.Step(1 + n/16)
	t.popInto(to, first)
	t.top = to + n
}

// callable returns the function at the stack position at. If the value there has a __call
// metamethod, callable inserts that before it.
func (t *Thread) callable(at int, callee expr) *Function {
	v := t.stack[at]
	if f, ok := v.(*Function); ok {
		return f
	}
	f, ok := t.Metafield(v, "__call").(*Function)
	if !ok {
		failOperand(t, "call", v, callee)
	}
	t.insert(at, f)
	return f
}

// invoke calls the value at the stack position at with the values above it, and replaces them all
// with the results.
func (t *Thread) invoke(at int, callee expr) {
	f := t.callable(at, callee)
	if len(t.callers) >= callsMax || t.levels >= levelsMax {
		t.Fail("stack overflow")
	}
	t.callers = append(t.callers, t.frame)
	t.frame = frame{function: f, callee: callee, base: at + 1}
	if f.IsNative() {
		pinned := len(t.pinned)
		results := f.native(t)
		t.pinned = t.pinned[:pinned]
		t.moveDown(at, t.top-results)
	} else {
		t.interpret(at)
	}
	last := len(t.callers) - 1
	t.frame, t.callers = t.callers[last], t.callers[:last]
}

// interpret runs the Lua function of the current frame, and those that it calls in tail position.
func (t *Thread) interpret(at int) {
	outerLevels := t.levels
	for {
		proto := t.function.proto
		t.levels = outerLevels + proto.height + callLevels
		if t.levels > t.levelsCharged {
			t.allocate(levelBytes * (t.levels - t.levelsCharged))
			t.levelsCharged = t.levels
		}
		t.bindArguments(at, proto)
		localsEnd := t.top
		f := proto.body.run(t)
		t.moveDown(at, localsEnd)
		if f != flowTailCall {
			t.levels = outerLevels
			return
		}
		t.function = t.stack[at].(*Function)
		t.tailCalls++
	}
}

// bindArguments turns the arguments above the position at into the local variables of proto.
func (t *Thread) bindArguments(at int, proto *Proto) {
	first := at + 1
	t.base, t.varargs = first, 0
	if surplus := t.top - first - proto.params; surplus > 0 && proto.varargs != varargsNone {
		t.base, t.varargs = t.top, surplus
		t.pushValues(t.stack[first : first+proto.params])
	}
	t.setTop(t.base + proto.slots)
	t.Step(proto.slots / 16)
	if proto.varargs == varargsTable {
		arg := NewTable(t)
		arg.resizeArray(t, t.varargs)
		copy(arg.array, t.stack[t.base-t.varargs:t.base])
		arg.room = 1
		arg.Set(t, String("n"), Number(t.varargs))
		t.stack[t.base+proto.params] = arg
	}
}

// invokeNested is invoke for a call that a yield cannot cross.
func (t *Thread) invokeNested(at int, callee expr) {
	if t.nested >= nestedMax {
		t.Fail("C stack overflow")
	}
	t.nested++
	t.invoke(at, callee)
	t.nested--
}

// Call calls the value below the last args values on the stack, and replaces it and them with the
// first result, which it also pops and returns.
func (t *Thread) Call(args int) Value {
	at := t.top - args - 1
	t.invokeNested(at, nil)
	return t.takeFirst(at)
}

// Apply calls f and returns its first result.
func (t *Thread) Apply(f Value, args ...Value) Value {
	t.Push(f)
	t.pushValues(args)
	return t.Call(len(args))
}

// protectedSteps is the cost of a protected call, and failureSteps the further cost of an error.
const (
	protectedSteps = 4
	failureSteps   = 50
)

// ProtectedCall calls the value below the last args values on the stack, and replaces it and them
// with all results. If the call raises an error, it removes them and returns the error.
func (t *Thread) ProtectedCall(args int) *Error {
	t.Step(protectedSteps)
	at := t.top - args - 1
	raised := t.protect(func() { t.invokeNested(at, nil) })
	if t.state.aborted != nil {
		t.Abort(t.state.aborted)
	}
	if raised != nil {
		t.top = at
	}
	return raised
}

// Load returns the function of a compiled chunk. The code counts as bytes of the run's memory while one
// of its functions is in use.
func Load(proto *Proto, bytes int) *Function {
	if bytes == 0 {
		return &Function{proto: proto}
	}
	return &Function{proto: proto, attachment: &attachment{bytes: bytes}}
}

// Metatable returns the metatable of v, or nil.
func (t *Thread) Metatable(v Value) *Table {
	switch v := v.(type) {
	case *Table:
		return v.Metatable
	case String, Numeral:
		return t.state.StringMetatable
	}
	return nil
}

// Metafield returns a field of the metatable of v, or nil.
func (t *Thread) Metafield(v Value, name string) Value {
	if meta := t.Metatable(v); meta != nil {
		return meta.Field(name)
	}
	return nil
}

// ToNumeric converts a number or a numeric string to a Number or a Big.
func (t *Thread) ToNumeric(v Value) (Value, bool) {
	switch s := Plain(v).(type) {
	case Number, Big:
		return v, true
	case String:
		t.Step(len(s) / 8)
		numeral := trimNumeral(string(s))
		if n, ok := parseNumber(numeral); ok {
			return t.parsed(numeral, n), true
		}
	}
	return nil, false
}

// ToNumber converts a number or a numeric string to the nearest float.
func (t *Thread) ToNumber(v Value) (float64, bool) {
	n, ok := t.ToNumeric(v)
	if !ok {
		return 0, false
	}
	return Float(n), true
}
