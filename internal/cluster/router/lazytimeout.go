package router

import (
	"context"
	"sync"
	"time"
)

// lazyTimeout is context.WithTimeout for calls of which nearly none ever waits for their context: its timer, its channel and its place in the
// parent's list are made when somebody does, and the time counts from then.
type lazyTimeout struct {
	parent  context.Context
	timeout time.Duration
	once    sync.Once
	made    context.Context
	cancel  context.CancelFunc
}

// endedContext is what a lazyTimeout is after its end.
var endedContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func (l *lazyTimeout) get() context.Context {
	l.once.Do(func() { l.made, l.cancel = context.WithTimeout(l.parent, l.timeout) })
	return l.made
}

// end is the cancel function of a context.
func (l *lazyTimeout) end() {
	l.once.Do(func() { l.made, l.cancel = endedContext, func() {} })
	l.cancel()
}

func (l *lazyTimeout) Deadline() (time.Time, bool) { return l.get().Deadline() }
func (l *lazyTimeout) Done() <-chan struct{}       { return l.get().Done() }
func (l *lazyTimeout) Err() error                  { return l.get().Err() }
func (l *lazyTimeout) Value(key any) any           { return l.get().Value(key) }
