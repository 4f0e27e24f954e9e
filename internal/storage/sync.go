package storage

import (
	"sync"
	"sync/atomic"
)

// chanMutex is a mutex for holders that block in Badger. A waiter can give up in a select, and does not
// stop the clock of a synctest bubble. Its capacity must be 1.
type chanMutex chan struct{}

func (m chanMutex) lock()   { m <- struct{}{} }
func (m chanMutex) unlock() { <-m }

// callCounter counts the calls in progress in Badger, so that Close does not unmap files that a
// call is using. After finish the count is offset by counterClosed.
type callCounter struct {
	n    atomic.Int64
	once sync.Once
	idle chan struct{}
}

const counterClosed = -1 << 40

func newCallCounter() *callCounter { return &callCounter{idle: make(chan struct{})} }

// begin reports whether the call is admitted. If so, the caller must call end.
func (u *callCounter) begin() bool {
	if u.n.Add(1) > 0 {
		return true
	}
	u.end()
	return false
}

func (u *callCounter) end() { u.signalIfIdle(u.n.Add(-1)) }

func (u *callCounter) signalIfIdle(n int64) {
	if n == counterClosed {
		u.once.Do(func() { close(u.idle) })
	}
}

// finish rejects further calls and returns a channel that is closed when all admitted calls have
// ended. It must be called only once.
func (u *callCounter) finish() <-chan struct{} {
	u.signalIfIdle(u.n.Add(counterClosed))
	return u.idle
}
