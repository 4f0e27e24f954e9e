package pace

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Context is like the result of context.WithDeadline, except that its deadline can move.
type Context struct {
	parent context.Context
	inner  context.Context // ends with the cause context.DeadlineExceeded at the deadline
	cancel context.CancelCauseFunc

	// The deadline is until, or the estimate after from if that is later.
	mu          sync.Mutex
	until, from time.Time
	estimate    func() time.Duration // may be nil
	timer       *time.Timer
}

// WithDeadline returns a context that ends at until, plus an estimate of a Meter unless that is nil. It asks for the
// estimate again before it ends, because the cluster may have become slower.
func WithDeadline(parent context.Context, until time.Time, estimate func() time.Duration) (*Context, context.CancelFunc) {
	c := &Context{parent: parent, estimate: estimate, until: until, from: until}
	c.inner, c.cancel = context.WithCancelCause(parent)
	c.mu.Lock()
	defer c.mu.Unlock()
	left := time.Until(c.end())
	c.timer = time.AfterFunc(left, c.expire)
	if left <= 0 {
		c.cancel(context.DeadlineExceeded)
	}
	return c, func() {
		c.cancel(context.Canceled)
		c.timer.Stop()
	}
}

// WithTimeout is WithDeadline for a time from now.
func WithTimeout(parent context.Context, d time.Duration, estimate func() time.Duration) (context.Context, context.CancelFunc) {
	return WithDeadline(parent, time.Now().Add(d), estimate)
}

// end returns the context's own deadline, which never moves back. It requires c.mu.
func (c *Context) end() time.Time {
	if c.estimate != nil && c.inner.Err() == nil {
		c.until = c.from.Add(max(c.estimate(), c.until.Sub(c.from)))
	}
	return c.until
}

func (c *Context) expire() {
	if left := c.Left(); left > 0 {
		c.timer.Reset(left)
		return
	}
	c.cancel(context.DeadlineExceeded)
}

// Left returns the time until the context's own deadline, regardless of its parent's.
func (c *Context) Left() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Until(c.end())
}

// Extend makes the context last for at least d from now, unless it has ended.
func (c *Context) Extend(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if until := time.Now().Add(d); until.After(c.until) && c.inner.Err() == nil {
		c.until = until
	}
}

// Allow is Extend for an estimate of a Meter, which replaces any earlier one.
func (c *Context) Allow(estimate func() time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.from, c.estimate = time.Now(), estimate
}

// Deadline returns the deadline as it is now.
func (c *Context) Deadline() (time.Time, bool) {
	c.mu.Lock()
	end := c.end()
	c.mu.Unlock()
	if outer, ok := c.parent.Deadline(); ok && outer.Before(end) {
		return outer, true
	}
	return end, true
}

// Done implements context.Context.
func (c *Context) Done() <-chan struct{} { return c.inner.Done() }

// Err implements context.Context.
func (c *Context) Err() error {
	err := c.inner.Err()
	if err != nil && errors.Is(context.Cause(c.inner), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

type contextKey struct{}

// ContextOf returns the innermost Context from which ctx derives, or nil.
func ContextOf(ctx context.Context) *Context {
	c, _ := ctx.Value(contextKey{}).(*Context)
	return c
}

// Value skips inner, so that derived contexts take their error from Err.
func (c *Context) Value(key any) any {
	if key == (contextKey{}) {
		return c
	}
	return c.parent.Value(key)
}

// AfterFunc is used by context.AfterFunc and by derived contexts, which then need no goroutine.
func (c *Context) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }
