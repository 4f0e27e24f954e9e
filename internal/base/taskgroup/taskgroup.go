package taskgroup

import "sync"

// Group are goroutines that are waited for when their owner closes. Unlike those of a sync.WaitGroup, more may be started while
// somebody waits: who still asks then is answered by one that finds everything closed and ends at once, and waits for it himself.
type Group struct {
	mu   sync.Mutex
	n    int           // that run
	idle chan struct{} // closed when none does; nil while nobody waits
}

// Go runs f beside its caller.
func (t *Group) Go(f func()) {
	t.mu.Lock()
	t.n++
	t.mu.Unlock()
	go func() {
		defer t.end()
		f()
	}()
}

func (t *Group) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.n--; t.n == 0 && t.idle != nil {
		close(t.idle)
		t.idle = nil
	}
}

// Wait returns at a moment at which none runs.
func (t *Group) Wait() {
	t.mu.Lock()
	if t.n == 0 {
		t.mu.Unlock()
		return
	}
	if t.idle == nil {
		t.idle = make(chan struct{})
	}
	idle := t.idle
	t.mu.Unlock()
	<-idle
}
