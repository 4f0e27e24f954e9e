package lua

import (
	"errors"
	"fmt"
)

// Meter limits the resources of a run. An error from it aborts the run.
type Meter interface {
	// Spend accounts for steps of work. The interpreter reports them in batches.
	Spend(steps int) error
	// Allocate accounts for bytes that are about to be allocated. It may call State.Measure.
	Allocate(bytes int) error
}

// stepBatch is the number of steps after which the interpreter calls Meter.Spend.
const stepBatch = 1024

// State is an interpreter. It serves one run at a time.
type State struct {
	// Globals holds the global variables.
	Globals *Table
	// StringMetatable is the metatable of all strings. It may be nil.
	StringMetatable *Table

	meter Meter
	main  *Thread
	// steps have not been reported to the meter yet.
	steps int
	// aborted is the reason why the run must stop, or nil.
	aborted error
	// coroutines have been started in this run.
	coroutines []*Thread
	// abandoned is set if the last Measure has not reached one of them.
	abandoned bool
	// epoch counts the calls of Measure in this run.
	epoch uint32
	// exact is set by StartExact and RequireExact.
	exact bool
	// required is set by RequireExact.
	required bool
	// rounded is set if the run is not exact and has rounded or shortened an integer.
	rounded bool
}

// NewState returns an interpreter without globals.
func NewState() *State {
	s := &State{Globals: &Table{}}
	s.main = &Thread{state: s, stack: make([]Value, retainedStack), status: Running}
	return s
}

// Error is a Lua error that was raised and not caught.
type Error struct {
	// Value is the argument of the error function, or a message.
	Value Value
	// Line is the line that the innermost Lua function was executing, or 0.
	Line int
}

func (e *Error) Error() string {
	if s, ok := AsString(e.Value); ok {
		return string(s)
	}
	return "error with a " + TypeName(e.Value) + " value"
}

// errRunEnded unwinds the coroutines that are still suspended at the end of a run.
var errRunEnded = errors.New("the run has ended")

// retainedStack is the size of the stack that a run gets for free, and that a State keeps.
const retainedStack = 256

// Run calls f in the main thread. It returns an *Error if f raised one, and any other error if the
// run was aborted. The State can be used again in either case.
func (s *State) Run(meter Meter, f func(*Thread)) error {
	t := s.main
	s.meter, s.steps, s.aborted = meter, 0, nil
	s.exact, s.required, s.rounded = false, false, false
	s.epoch, t.mark, t.levelsCharged = 0, 0, freeLevels
	raised := t.protect(func() { f(t) })
	aborted := s.aborted

	s.aborted = errRunEnded
	for _, co := range s.coroutines {
		co.stop()
	}
	s.coroutines, s.abandoned, t.top = nil, false, 0
	if len(t.stack) > retainedStack {
		t.stack, t.callers = make([]Value, retainedStack), nil
	}
	clear(t.stack)
	clear(t.callers[:cap(t.callers)])
	t.pinned = t.pinned[:0]
	if cap(t.pinned) > retainedStack {
		t.pinned = nil
	}
	clear(t.pinned[:cap(t.pinned)])
	switch {
	case aborted != nil:
		return aborted
	case raised != nil:
		return raised
	}
	return nil
}

// abortSignal is the panic value that unwinds a thread after State.aborted has been set.
type abortSignal struct{}

// Abort ends the run with err. Lua code cannot catch it.
func (t *Thread) Abort(err error) {
	t.state.aborted = err
	panic(abortSignal{})
}

// protect calls f and returns the error that it raised, after unwinding the calls in f. It also
// returns if the run is aborted, which the caller must check.
func (t *Thread) protect(f func()) (raised *Error) {
	frame, callers, levels, nested := t.frame, len(t.callers), t.levels, t.nested
	pinned := len(t.pinned)
	defer func() {
		switch caught := recover().(type) {
		case nil:
			return
		case *Error:
			raised = caught
		case abortSignal:
		default:
			// A fault in the interpreter or a Native affects only this State, so the process can go on.
			t.state.aborted = fmt.Errorf("internal error in a script: %v", caught)
		}
		t.frame, t.callers, t.levels, t.nested = frame, t.callers[:callers], levels, nested
		t.pinned = t.pinned[:pinned]
	}()
	f()
	return nil
}

// Step charges n steps of work.
func (t *Thread) Step(n int) {
	t.state.steps += n
	if t.state.steps >= stepBatch {
		t.reportSteps()
	}
}

func (t *Thread) reportSteps() {
	steps := t.state.steps
	t.state.steps = 0
	if err := t.state.meter.Spend(steps); err != nil {
		t.Abort(err)
	}
}

// StepString charges for comparing or hashing v if it is a long string.
func (t *Thread) StepString(v Value) {
	if s, ok := AsString(v); ok && len(s) > 256 {
		t.Step(len(s) / 64)
	}
}
