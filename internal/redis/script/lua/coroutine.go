package lua

import "iter"

// Status is the state of a thread, as coroutine.status names it.
type Status string

// A coroutine starts as Suspended. Resume makes it Running and the resumer Normal, until the
// coroutine yields (Suspended) or ends (Dead).
const (
	Suspended Status = "suspended"
	Running   Status = "running"
	Normal    Status = "normal"
	Dead      Status = "dead"
)

// coroutine is the part of a Thread that switches between threads. Each coroutine runs on its own
// goroutine, but only one goroutine of a State runs at a time.
type coroutine struct {
	status Status
	// resume, yield and stop are those of iter.Pull. They are nil until the first Resume.
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	stop   func()
	// nestedAtResume is the value of Thread.nested at which the coroutine can yield.
	nestedAtResume int
	// failure is the error that has ended the coroutine, until Resume returns it.
	failure *Error
	// dropped is set if State.dropCoroutines has ended the coroutine.
	dropped bool
}

// resumeSteps is the cost of switching to a coroutine and back.
const resumeSteps = 20

// NewCoroutine returns a coroutine that will run f, and charges t for it.
func NewCoroutine(t *Thread, f *Function) *Thread {
	t.Charge(threadBytes)
	co := &Thread{state: t.state, status: Suspended}
	co.Push(f)
	return co
}

// Status returns the state of t.
func (t *Thread) Status() Status { return t.status }

// IsMain reports whether t is not a coroutine.
func (t *Thread) IsMain() bool { return t == t.state.main }

// Resume passes the last args values on the stack to co, and runs it until it yields or ends. It
// replaces them with the values that co yielded or returned, or else returns an error.
func (t *Thread) Resume(co *Thread, args int) *Error {
	if t.state.abandoned {
		t.state.dropCoroutines()
	}
	if co.dropped {
		panic("a coroutine was dropped while it was in use")
	}
	first := t.top - args
	if co.status != Suspended {
		t.top = first
		return &Error{Value: String("cannot resume " + co.status + " coroutine")}
	}
	if t.nested >= nestedMax {
		t.top = first
		return &Error{Value: String("C stack overflow")}
	}
	t.Step(resumeSteps)
	co.pushValues(t.stack[first:t.top])
	t.top = first
	if co.resume == nil {
		co.resume, co.stop = iter.Pull(func(yield func(struct{}) bool) {
			co.yield = yield
			co.failure = co.protect(func() { co.invoke(0, nil) })
		})
		t.state.coroutines = append(t.state.coroutines, co)
	}
	co.nested, co.nestedAtResume = t.nested+1, t.nested+1
	t.status, co.status = Normal, Running
	_, yielded := co.resume()
	t.status, co.status = Running, Dead
	if yielded {
		co.status = Suspended
	}
	if t.state.aborted != nil {
		t.Abort(t.state.aborted)
	}
	if failure := co.failure; failure != nil {
		co.failure, co.top = nil, 0
		return failure
	}
	t.pushValues(co.stack[co.base:co.top]) // The caller holds co, so Measure keeps these values.
	co.top = co.base
	return nil
}

// Yield is a Native that passes its arguments to the resumer, and returns the values of the next
// Resume.
func Yield(t *Thread) int {
	if t.IsMain() || t.nested != t.nestedAtResume {
		t.Fail("attempt to yield across metamethod/C-call boundary")
	}
	if !t.yield(struct{}{}) {
		t.Abort(errRunEnded)
	}
	return t.Top()
}
