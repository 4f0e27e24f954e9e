package router

import (
	"context"
	"errors"
	"sync"
	"time"
)

// passContext is the context of a pass with reads. It is like that of context.WithDeadline, except that
// the time which a leader spends on a long read, or on its wait at the CPU gate, can be taken off the
// clock. The request timeout detects an unavailable partition, and a busy one is available.
type passContext struct {
	parent context.Context
	inner  context.Context // ends with the cause context.DeadlineExceeded at until

	mu    sync.Mutex
	until time.Time
	timer *time.Timer
}

type passKey struct{}

func newPassContext(parent context.Context, until time.Time) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	c := &passContext{parent: parent, inner: inner, until: until}
	c.timer = time.AfterFunc(time.Until(until), func() { cancel(context.DeadlineExceeded) })
	return c, func() {
		cancel(context.Canceled)
		c.timer.Stop()
	}
}

// timeLeft is the time that a pass had left at some moment.
type timeLeft struct {
	pass *passContext // nil if the context belongs to no pass
	left time.Duration
}

// noteTimeLeft returns the time that the context's pass has left now.
func noteTimeLeft(ctx context.Context) timeLeft {
	c, _ := ctx.Value(passKey{}).(*passContext)
	if c == nil {
		return timeLeft{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return timeLeft{c, time.Until(c.until)}
}

// restore gives the pass as much time as it had left then, unless it has ended.
func (t timeLeft) restore() {
	c := t.pass
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	until := time.Now().Add(t.left)
	if until.After(c.until) && c.timer.Stop() {
		c.until = until
		c.timer.Reset(t.left)
	}
}

func (c *passContext) Deadline() (time.Time, bool) {
	c.mu.Lock()
	until := c.until
	c.mu.Unlock()
	if outer, ok := c.parent.Deadline(); ok && outer.Before(until) {
		return outer, true
	}
	return until, true
}

func (c *passContext) Done() <-chan struct{} { return c.inner.Done() }

func (c *passContext) Err() error {
	err := c.inner.Err()
	if err != nil && errors.Is(context.Cause(c.inner), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// Value skips inner, so that derived contexts take their error from Err.
func (c *passContext) Value(key any) any {
	if key == (passKey{}) {
		return c
	}
	return c.parent.Value(key)
}

// AfterFunc is used by context.AfterFunc and by derived contexts, which then need no goroutine.
func (c *passContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }

// GateWait returns how long a leader lets a read wait at the CPU gate before it responds with op.Again.
// The response must arrive well within the time limit of the call.
func (r *Router) GateWait() time.Duration { return r.timeout / 8 }
