package raftgroup

import (
	"context"
	"sync"
	"sync/atomic"
)

// progress tracks the applied index and the goroutines that wait for it.
//
// Invariant: index >= i implies that every command entry up to i is in the state machine.
type progress struct {
	index atomic.Uint64

	mu      sync.Mutex
	waiters map[*waiter]struct{}
	// err is returned to all current and future waiters once it is set.
	err error
}

type waiter struct {
	index uint64
	done  chan struct{} // closed when index is reached or progress stops
}

// advance raises the index. It never lowers it.
func (p *progress) advance(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if index <= p.index.Load() {
		return
	}
	p.index.Store(index)
	for w := range p.waiters {
		if w.index <= index {
			p.wake(w)
		}
	}
}

func (p *progress) wake(w *waiter) {
	delete(p.waiters, w)
	close(w.done)
}

// stop makes all waits for an index that was not reached return err.
func (p *progress) stop(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return
	}
	p.err = err
	for w := range p.waiters {
		p.wake(w)
	}
}

// wait blocks until index is reached. It allocates only if it has to block.
func (p *progress) wait(ctx context.Context, index uint64) error {
	if p.index.Load() >= index {
		return nil
	}
	w := p.enter(index)
	if w == nil {
		return p.outcome(index)
	}
	select {
	case <-w.done:
		return p.outcome(index)
	case <-ctx.Done():
		p.leave(w)
		return ctx.Err()
	}
}

func (p *progress) enter(index uint64) *waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.index.Load() >= index || p.err != nil {
		return nil
	}
	if p.waiters == nil {
		p.waiters = map[*waiter]struct{}{}
	}
	w := &waiter{index: index, done: make(chan struct{})}
	p.waiters[w] = struct{}{}
	return w
}

func (p *progress) leave(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.waiters, w)
}

func (p *progress) outcome(index uint64) error {
	if p.index.Load() >= index {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}
