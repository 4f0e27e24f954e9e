package partition

import (
	"container/heap"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/locks"
	"kahuna/mvcc"
)

// leases times the lock leases of a partition on the leader's monotonic clock. It observes every
// grant, extension and release as it is applied, and proposes a LockExpire when a lease runs out.
type leases struct {
	clock  clock.Clock
	owns   func(name []byte) bool
	submit func(ops []op.Op) []*Pending // see lockService.submitEach

	mu        sync.Mutex
	leading   bool
	byLock    map[string]heldLock
	due       dueHeap
	nextCheck time.Duration // when run next examines due, unless it is woken
	loads     []*leaseLoad
	wake      signal
}

// leaseLoad is a running load of leases from the store.
type leaseLoad struct {
	freed map[string]bool // locks released since the load began, which its snapshot may still show
}

// heldLock is the mode of a held lock and one lease per holder, in the order of the holders.
type heldLock struct {
	lockMode
	leases []*lease
}

// lease is one owner's hold on a lock.
type lease struct {
	name    string
	owner   string
	granted op.Timestamp
	ends    time.Duration // on the monotonic clock
	index   int           // position in the heap
}

// expireRetry is the delay before an expiry that was not applied is proposed again.
const expireRetry = time.Second

// expireBatch is the maximum number of expiries proposed at once.
const expireBatch = 128

func newLeases(c clock.Clock, owns func(name []byte) bool, submit func([]op.Op) []*Pending) *leases {
	return &leases{clock: c, owns: owns, submit: submit, byLock: map[string]heldLock{}, wake: newSignal()}
}

// observe receives the changes that the state machine has applied.
func (l *leases) observe(changes []mvcc.Change) {
	for i := range changes {
		if c := &changes[i]; c.Name.Space == op.SpaceLock {
			l.change(c)
		}
	}
}

func (l *leases) change(c *mvcc.Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.leading {
		return
	}
	var state op.LockState
	if !c.Record.Deleted {
		if s, err := locks.Decode(c.Record); err == nil {
			state = s
		}
	}
	l.replace(string(c.Name.Key), &state)
}

// replace updates the leases of a lock from its state. A hold whose grant is unchanged keeps its
// deadline. The caller holds l.mu.
func (l *leases) replace(name string, state *op.LockState) {
	old := l.byLock[name].leases
	now := make([]*lease, 0, len(state.Holds))
	for i := range state.Holds {
		h := &state.Holds[i]
		n := find(old, h)
		l.forget(old[:max(n, 0)])
		if old = old[max(n, 0):]; n < 0 || old[0].granted != h.Granted {
			ends := l.clock.Mono() + time.Duration(h.TTLMilli)*time.Millisecond
			e := &lease{name: name, owner: string(h.Owner), granted: h.Granted, ends: ends}
			now = append(now, e)
			heap.Push(&l.due, e)
			continue
		}
		now, old = append(now, old[0]), old[1:]
	}
	l.forget(old)
	if len(now) == 0 {
		delete(l.byLock, name)
		for _, r := range l.loads {
			r.freed[name] = true
		}
	} else {
		l.byLock[name] = heldLock{modeOf(state), now}
	}
	if len(l.due) > 0 && l.due[0].ends < l.nextCheck {
		l.wake.notify()
	}
}

// find returns the index of the lease of h's owner, or -1. Leases and holds are in the same order,
// so callers resume each search at the previous match.
func find(es []*lease, h *op.Hold) int {
	return slices.IndexFunc(es, func(e *lease) bool { return e.owner == string(h.Owner) })
}

func (l *leases) forget(es []*lease) {
	for _, e := range es {
		heap.Remove(&l.due, e.index)
	}
}

// mode returns how a lock is held.
func (l *leases) mode(name []byte) lockMode {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byLock[string(name)].lockMode
}

// mayHoldSearchMax is the largest number of holders that mayHold searches.
const mayHoldSearchMax = 64

// mayHold reports whether an owner may hold a lock. A false result is certain. With many holders,
// it returns true without searching.
func (l *leases) mayHold(name, owner []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.byLock[string(name)].leases
	return len(held) > mayHoldSearchMax || slices.ContainsFunc(held, func(e *lease) bool { return e.owner == string(owner) })
}

// lead restarts every lease in the range at its full length, because owners could not extend their
// leases while there was no leader. Changes that are applied concurrently take precedence.
func (l *leases) lead(store *storage.Store, from, to op.Position) error {
	l.mu.Lock()
	l.leading = true
	l.mu.Unlock()
	return l.load(store, from, to)
}

func (l *leases) leads() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leading
}

// load reads the locks of a range from the store and restarts their leases.
func (l *leases) load(store *storage.Store, from, to op.Position) error {
	r := l.beginLoad()
	defer l.endLoad(r)
	snap := store.Snapshot()
	defer snap.Close()
	return mvcc.ScanCurrent(snap, op.SpaceLock, from, to, func(n op.Name, rec mvcc.Record) error {
		state, err := locks.Decode(rec)
		if err != nil {
			return err
		}
		l.loaded(r, string(n.Key), &state)
		return nil
	})
}

// beginLoad registers a load. Changes applied from now on are newer than what it reads.
func (l *leases) beginLoad() *leaseLoad {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &leaseLoad{freed: map[string]bool{}}
	if l.leading {
		l.loads = append(l.loads, r)
	}
	return r
}

// loaded adds a lock that a load has read, unless a newer change is known or the load belongs to an
// earlier leadership.
func (l *leases) loaded(r *leaseLoad, name string, state *op.LockState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.byLock[name]; !known && !r.freed[name] && slices.Contains(l.loads, r) {
		l.replace(name, state)
	}
}

func (l *leases) endLoad(r *leaseLoad) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loads = slices.DeleteFunc(l.loads, func(other *leaseLoad) bool { return other == r })
}

// narrow drops the leases of locks that the partition no longer owns.
func (l *leases) narrow(owns func(name []byte) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, h := range l.byLock {
		if !owns([]byte(name)) {
			l.forget(h.leases)
			delete(l.byLock, name)
		}
	}
}

// follow drops all leases. The next leader restarts them.
func (l *leases) follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = false
	l.byLock = map[string]heldLock{}
	l.due, l.loads = nil, nil
}

// run proposes the expiry of leases that have run out, until stop is closed.
func (l *leases) run(stop <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		batch, wait := l.expired()
		if len(batch) > 0 {
			l.proposeExpiries(batch, stop)
			continue
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-l.wake:
		case <-stop:
			return
		}
	}
}

// expired returns a LockExpire for leases that have run out, and the time until the next deadline.
func (l *leases) expired() (fsm.RequestBatch, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Mono()
	var batch fsm.RequestBatch
	for len(l.due) > 0 && len(batch) < expireBatch {
		e := l.due[0]
		if e.ends > now {
			break
		}
		batch = append(batch, &op.LockExpire{Name: []byte(e.name), Owner: []byte(e.owner), Granted: e.granted})
		e.ends = now + expireRetry
		heap.Fix(&l.due, 0)
	}
	if l.nextCheck = now + time.Hour; len(l.due) > 0 {
		l.nextCheck = l.due[0].ends
	}
	return batch, l.nextCheck - now
}

// proposeExpiries proposes expiries in one entry. Each is its own request batch, so that an intent
// on one lock does not delay the others. Applied expiries come back through observe; the rest are
// retried after expireRetry.
func (l *leases) proposeExpiries(ends fsm.RequestBatch, stop <-chan struct{}) {
	for i, p := range l.submit(ends) {
		if p == nil {
			continue
		}
		select {
		case <-p.Done():
		case <-stop:
			return
		}
		if results, err := p.Result(); err == nil {
			l.expiryApplied(ends[i].(*op.LockExpire), &results[0])
		}
	}
}

// expiryApplied drops a lease that no longer existed when its expiry was applied. Moved may only
// mean that the partition was frozen at the time. If it owns the lock again, the lease stays and
// its expiry is retried.
func (l *leases) expiryApplied(end *op.LockExpire, res *op.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if res.Status == op.Moved && !l.owns(end.Name) || res.Status == op.OK && !res.Done {
		l.drop(string(end.Name), string(end.Owner), end.Granted)
	}
}

// drop removes a lease. The caller holds l.mu.
func (l *leases) drop(name, owner string, granted op.Timestamp) {
	h := l.byLock[name]
	i := slices.IndexFunc(h.leases, func(e *lease) bool { return e.owner == owner && e.granted == granted })
	if i < 0 {
		return
	}
	heap.Remove(&l.due, h.leases[i].index)
	h.leases = slices.Delete(h.leases, i, i+1)
	if len(h.leases) == 0 {
		delete(l.byLock, name)
	} else {
		l.byLock[name] = h
	}
}

// remaining replaces the TTL of each hold in state with the remaining time of its lease.
func (l *leases) remaining(name []byte, state *op.LockState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	left := l.byLock[string(name)].leases
	for i := range state.Holds {
		h := &state.Holds[i]
		n := find(left, h)
		if n < 0 {
			continue
		}
		if left = left[n:]; left[0].granted == h.Granted {
			h.TTLMilli = max(0, (left[0].ends - l.clock.Mono()).Milliseconds())
		}
	}
}

// dueHeap orders leases by deadline.
type dueHeap []*lease

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].ends < h[j].ends }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *dueHeap) Push(x any) {
	e := x.(*lease)
	e.index = len(*h)
	*h = append(*h, e)
}
func (h *dueHeap) Pop() any {
	last := (*h)[len(*h)-1]
	(*h)[len(*h)-1] = nil
	*h = (*h)[:len(*h)-1]
	return last
}
