package taskgroup

import "sync"

// Group tracks goroutines so that their owner can wait for them when it closes. Unlike a
// sync.WaitGroup, it allows Go concurrently with Wait. A goroutine that starts after Wait has
// returned must find its owner closed and exit promptly.
type Group struct {
	mu   sync.Mutex
	n    int           // The number of running goroutines.
	idle chan struct{} // Closed when n reaches 0. Nil while no Wait is blocked.
}

// Go runs f in a new goroutine.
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

// Wait blocks until no goroutine is running.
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
