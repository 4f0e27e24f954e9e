package lua

import (
	"fmt"
	"slices"
)

// Raise raises v as a Lua error.
func (t *Thread) Raise(v Value) {
	t.Step(failureSteps + len(t.callers)) // Unwinding visits every call.
	e := &Error{Value: v}
	if t.isLua() {
		e.Line = t.line
		panic(e)
	}
	for _, caller := range slices.Backward(t.callers) {
		if caller.isLua() {
			e.Line = caller.line
			break
		}
	}
	panic(e)
}

// RaiseAt raises a message after the position of the function at a level of the call stack. Level 0
// is the running function, and level 1 its caller. Only Lua functions have a position.
func (t *Thread) RaiseAt(level int, message string) {
	t.Charge(len(message) + 2*StringBytes)
	t.Step(len(message) / 64)
	f := t.frame
	for i := len(t.callers) - 1; level > 0 && i >= 0; i-- {
		level -= 1 + f.tailCalls
		f = t.callers[i]
	}
	if level == 0 && f.isLua() {
		message = fmt.Sprintf("%s:%d: %s", f.function.proto.chunkName, f.line, message)
	}
	t.Raise(String(message))
}

// Fail raises an error of the language, with the position of the running function.
func (t *Thread) Fail(format string, args ...any) { t.RaiseAt(0, fmt.Sprintf(format, args...)) }

// Errorf raises an error of the running Native, with the position of its caller.
func (t *Thread) Errorf(format string, args ...any) { t.RaiseAt(1, fmt.Sprintf(format, args...)) }

// ArgError raises an error about argument i of the running Native.
func (t *Thread) ArgError(i int, problem string) {
	kind, name := describe(t.callee)
	switch {
	case kind == "":
		name = "?"
	case kind == "method" && i == 1:
		t.Errorf("calling '%s' on bad self (%s)", name, problem)
	case kind == "method":
		i--
	}
	t.Errorf("bad argument #%d to '%s' (%s)", i, name, problem)
}
