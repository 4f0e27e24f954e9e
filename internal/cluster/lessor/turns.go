package lessor

import (
	"context"
	"fmt"
	"sync"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// turns is a first-come, first-served mutex per name.
type turns struct {
	mu     sync.Mutex
	byName map[turnKey]*turn
}

type turnKey struct {
	space op.Space
	key   string
}

type turn struct {
	held  chan struct{}
	users int // the holder and the waiters
}

// await locks a name. The caller must call leave unless there is an error.
func (t *turns) await(ctx context.Context, n op.Name) (leave func(), err error) {
	key := turnKey{n.Space, string(n.Key)}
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

// use changes the number of a name's users and returns its mutex.
func (t *turns) use(key turnKey, delta int) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil {
		t.byName = map[turnKey]*turn{}
	}
	e := t.byName[key]
	if e == nil {
		e = &turn{held: make(chan struct{}, 1)}
		t.byName[key] = e
	}
	if e.users += delta; e.users == 0 {
		delete(t.byName, key)
	}
	return e.held
}
