package raftgroup

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/async/notify"
)

// progress tracks the applied index and the goroutines that wait for it.
//
// Invariant: index >= i implies that every command entry up to i is in the state machine.
type progress struct {
	index atomic.Uint64

	mu      sync.Mutex
	changed notify.Broadcast
	// err is returned to all current and future waiters once it is set.
	err error
}

// advance raises the index. It never lowers it.
func (p *progress) advance(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if index > p.index.Load() {
		p.index.Store(index)
		p.changed.Notify()
	}
}

// stop makes all waits for an index that was not reached return err. Only the first error is kept.
func (p *progress) stop(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
		p.changed.Notify()
	}
}

// wait blocks until index is reached. It takes no lock unless it has to block.
func (p *progress) wait(ctx context.Context, index uint64) error {
	if p.index.Load() >= index {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.index.Load() < index {
		if err := cmp.Or(p.err, ctx.Err()); err != nil {
			return err
		}
		p.changed.Wait(ctx, &p.mu)
	}
	return nil
}
