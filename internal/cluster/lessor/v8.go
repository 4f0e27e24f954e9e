package lessor

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Only cluster version 8 needs this file, and coord.Job.BeforeWait. Without guards, a write whose precondition lies in
// another partition puts an intent on its name. The functions here keep those intents from delaying each other.

func (s *Service) hasGuards() bool { return s.router.Version().Get() >= op.V9 }

// Contended reports whether an acquisition on a lease would need an intent on a lock that others are using. It would
// probably fail, and its intent would delay their grants and releases. The result is only a hint.
func (s *Service) Contended(ctx context.Context, o *op.LockAcquire) (bool, error) {
	if s.hasGuards() {
		return false, nil
	}
	if s.names.inUse(o.Target()) {
		return true, nil
	}
	if s.SharePartition(o.Lease.Name(), o.Target()) {
		return false, nil
	}
	out := s.router.Try(ctx, []op.Op{
		&op.LockQueue{Name: o.Name, Limit: 1}, &op.Version{Name: o.Target()}, &op.LockInfo{Name: o.Name, Owner: o.Owner},
	})
	queue, record, ownHold := &out[0], &out[1], &out[2]
	if ownHold.Found { // A holder needs no place in the queue, which may be full.
		return false, nil
	}
	taken := record.Found && !o.Shared && o.Permits <= 1
	queued := len(queue.Sub) > 0 || queue.PendingGrants() > 0
	return queued || record.Status == op.Conflict || taken, unavailable(cmp.Or(queue.Err, record.Err))
}

// noHoldToken is below every timestamp, so a release with it matches no hold and only writes its barrier.
const noHoldToken = 1

// WriteBarrierIfFree does the work of a release whose owner has no hold, and reports whether it has done so. It writes no
// intent, so the repetition of a slow release does not delay the lock's next holder. After false, the caller must run the release.
func (s *Service) WriteBarrierIfFree(ctx context.Context, o *op.LockRelease) (free bool, err error) {
	if s.hasGuards() {
		return false, nil
	}
	info := &op.LockInfo{Name: o.Name, Owner: o.Owner}
	barrier := &op.LockRelease{Name: o.Name, Owner: o.Owner, Token: noHoldToken}
	for _, ops := range [][]op.Op{{info}, {barrier, info}} { // A grant can come between the first read and the barrier.
		results, err := do(ctx, s.router, ops...)
		if err != nil || results[len(ops)-1].Found {
			return false, unavailable(err)
		}
	}
	return true, nil
}

// lockNames locks the names on which the operations of Write need intents. unlock may be called several times.
//
// The first precondition is evaluated at the commit point and needs no intent, so any number of writes can
// share it. If the other operations are in another partition, they need intents. This node then runs
// one such write per name at a time, because they would only abort each other. Leaving that to the
// leaders' latches takes a quarter more CPU time, and would also latch the shared precondition. A write
// that meets a pessimistic lock gives up its names, so that all such writes wait at the same time.
func (s *Service) lockNames(ctx context.Context, ops []op.Op) (unlock func(), err error) {
	if s.hasGuards() {
		return func() {}, nil
	}
	var unlocks []func()
	unlockAll := func() {
		for _, unlock := range unlocks {
			unlock()
		}
		unlocks = nil
	}
	primary := s.router.Partition(ops[0].Target())
	for _, o := range ops[1:] {
		if n := o.Target(); s.router.Partition(n) != primary {
			unlock, err := s.names.lock(ctx, n)
			if err != nil {
				unlockAll()
				return nil, err
			}
			unlocks = append(unlocks, unlock)
		}
	}
	return unlockAll, nil
}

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
