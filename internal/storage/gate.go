package storage

import (
	"sync"
	"sync/atomic"
)

// gate admits any number of concurrent commits and can be shut briefly to exclude them all. It uses
// a sync.Cond rather than a sync.RWMutex because commits block in Badger, and a goroutine that
// waits for a mutex stops the clock of a synctest bubble.
type gate struct {
	mu     sync.Mutex
	moved  sync.Cond
	inside int
	closed bool
}

func newGate() *gate {
	g := new(gate)
	g.moved.L = &g.mu
	return g
}

func (g *gate) enter() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed {
		g.moved.Wait()
	}
	g.inside++
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
	if g.inside == 0 && g.closed {
		g.moved.Broadcast()
	}
}

// shut waits until no commit is inside and blocks new ones until open. Calls must not overlap.
func (g *gate) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	for g.inside > 0 {
		g.moved.Wait()
	}
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = false
	g.moved.Broadcast()
}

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
