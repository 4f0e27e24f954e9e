package taskgroup

import (
	"context"
	"sync"
)

// Stopper admits tasks until its context ends, and lets its owner wait for them.
type Stopper struct {
	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex // orders Enter before the Wait in Stop
	running sync.WaitGroup
}

// NewStopper returns a Stopper whose context also ends with parent.
func NewStopper(parent context.Context) *Stopper {
	ctx, cancel := context.WithCancel(parent)
	return &Stopper{ctx: ctx, cancel: cancel}
}

// Context returns the context that Cancel and Stop end.
func (s *Stopper) Context() context.Context { return s.ctx }

// Enter registers a task, for which the caller must call Leave. It returns false, and registers
// nothing, if the context has ended.
func (s *Stopper) Enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Add(1)
	return true
}

// Leave ends a task that Enter has registered.
func (s *Stopper) Leave() { s.running.Done() }

// Go runs f as a task in a new goroutine. It returns false instead if the context has ended.
func (s *Stopper) Go(f func()) bool {
	if !s.Enter() {
		return false
	}
	go func() {
		defer s.Leave()
		f()
	}()
	return true
}

// Cancel ends the context without waiting.
func (s *Stopper) Cancel() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel()
}

// Stop ends the context and waits for all tasks.
func (s *Stopper) Stop() {
	s.Cancel()
	s.running.Wait()
}
