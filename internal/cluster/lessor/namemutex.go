package lessor

import (
	"context"
	"fmt"
	"sync"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// nameMutexes is a first-come, first-served mutex per name.
type nameMutexes struct {
	mu     sync.Mutex
	byName map[mutexKey]*nameMutex
}

type mutexKey struct {
	space op.Space
	key   string
}

type nameMutex struct {
	held  chan struct{}
	users int // the holder and the waiters
}

// lock locks a name. The caller must call unlock unless there is an error.
func (t *nameMutexes) lock(ctx context.Context, n op.Name) (unlock func(), err error) {
	key := mutexKey{n.Space, string(n.Key)}
	held := t.use(key, 1)
	select {
	case held <- struct{}{}:
		return func() {
			<-held
			t.use(key, -1)
		}, nil
	case <-ctx.Done():
		t.use(key, -1)
		return nil, fmt.Errorf("%w: the request was cancelled behind other writes of the same name", router.ErrTryAgain)
	}
}

// inUse reports whether a name is locked.
func (t *nameMutexes) inUse(n op.Name) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byName[mutexKey{n.Space, string(n.Key)}] != nil
}

// use changes the number of a name's users and returns its mutex.
func (t *nameMutexes) use(key mutexKey, delta int) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil {
		t.byName = map[mutexKey]*nameMutex{}
	}
	e := t.byName[key]
	if e == nil {
		e = &nameMutex{held: make(chan struct{}, 1)}
		t.byName[key] = e
	}
	e.users += delta
	if e.users == 0 {
		delete(t.byName, key)
	}
	return e.held
}
