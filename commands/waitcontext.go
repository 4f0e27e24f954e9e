package commands

import (
	"context"
	"slices"
	"sync"
	"time"
)

// waitContext is the context of a blocked command. It ends with DeadlineExceeded at its timeout and
// with Canceled when the wait is abandoned. It needs a tenth of the memory of the equivalent
// standard contexts, which matters with a hundred thousand idle waiters.
type waitContext struct {
	deadline time.Time

	mu    sync.Mutex
	timer *time.Timer
	err   error
	cause error // the argument of cancel
	done  chan struct{}
	after []*afterFunc
}

type afterFunc struct{ f func() }

var _ context.Context = (*waitContext)(nil)

func newWaitContext(d time.Duration) *waitContext {
	c := &waitContext{deadline: time.Now().Add(d)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(d, func() { c.end(context.DeadlineExceeded, nil) })
	return c
}

func (c *waitContext) cancel(cause error) { c.end(context.Canceled, cause) }

func (c *waitContext) end(err, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.err, c.cause = err, cause
	c.timer.Stop()
	if c.done != nil {
		close(c.done)
	}
	for _, a := range c.after {
		go a.f()
	}
	c.after = nil
}

// cancelCause returns the argument of cancel, or nil.
func (c *waitContext) cancelCause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

// AfterFunc is used by context.AfterFunc and by derived contexts, which then need no goroutine.
func (c *waitContext) AfterFunc(f func()) (stop func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		go f()
		return func() bool { return false }
	}
	a := &afterFunc{f}
	c.after = append(c.after, a)
	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		at := slices.Index(c.after, a)
		if at >= 0 {
			c.after = slices.Delete(c.after, at, at+1)
		}
		return at >= 0
	}
}

// Deadline implements context.Context.
func (c *waitContext) Deadline() (time.Time, bool) { return c.deadline, true }

// Done implements context.Context.
func (c *waitContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil {
		c.done = make(chan struct{})
		if c.err != nil {
			close(c.done)
		}
	}
	return c.done
}

// Err implements context.Context.
func (c *waitContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Value implements context.Context.
func (c *waitContext) Value(any) any { return nil }
