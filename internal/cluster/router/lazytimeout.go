package router

import (
	"context"
	"sync"
	"time"
)

// lazyTimeout is like context.WithTimeout, for calls that rarely block. It creates the timer and
// registers with the parent on first use, and the timeout counts from then.
type lazyTimeout struct {
	parent  context.Context
	timeout time.Duration
	once    sync.Once
	made    context.Context
	cancel  context.CancelFunc
}

var lazyTimeouts = sync.Pool{New: func() any { return new(lazyTimeout) }}

func newLazyTimeout(parent context.Context, timeout time.Duration) *lazyTimeout {
	l := lazyTimeouts.Get().(*lazyTimeout)
	l.parent, l.timeout = parent, timeout
	return l
}

// canceledContext stands in for a lazyTimeout that was canceled before its first use.
var canceledContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func (l *lazyTimeout) get() context.Context {
	l.once.Do(func() { l.made, l.cancel = context.WithTimeout(l.parent, l.timeout) })
	return l.made
}

// end cancels the context.
func (l *lazyTimeout) end() {
	l.once.Do(func() { l.made, l.cancel = canceledContext, func() {} })
	l.cancel()
}

// recycle is end for a context that nobody has kept. It reuses the memory only if the context was
// never used, because a derived context may still refer to it otherwise.
func (l *lazyTimeout) recycle() {
	l.end()
	if l.made == canceledContext {
		*l = lazyTimeout{}
		lazyTimeouts.Put(l)
	}
}

func (l *lazyTimeout) Deadline() (time.Time, bool) { return l.get().Deadline() }
func (l *lazyTimeout) Done() <-chan struct{}       { return l.get().Done() }
func (l *lazyTimeout) Err() error                  { return l.get().Err() }
func (l *lazyTimeout) Value(key any) any           { return l.get().Value(key) }
