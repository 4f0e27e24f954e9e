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

// leases is the leader's table of when the leases of its partition's locks run out, on its monotonic clock. It is told of every
// grant, extension and release as they are applied, and says in the log what has run out.
type leases struct {
	clock  clock.Clock
	owns   func(name []byte) bool
	submit func(ops []op.Op) []*Pending // see lockService.submitEach

	mu        sync.Mutex
	leading   bool
	byLock    map[string]heldLock
	due       dueHeap
	nextCheck time.Duration // when run looks at due next, unless it is woken
	loads     []*leaseLoad
	wake      signal
}

// leaseLoad is leases being read from the store.
type leaseLoad struct {
	freed map[string]bool // locks that were let go since, of which what is read may still tell
}

// heldLock is a held lock: its mode, and a lease for each hold, in their order.
type heldLock struct {
	lockMode
	leases []*lease
}

// lease is one hold of a lock.
type lease struct {
	name    string
	owner   string
	granted op.Timestamp
	ends    time.Duration // on the monotonic clock
	index   int           // in the heap
}

// expireRetry is after how long an expiry that was not applied is said again.
const expireRetry = time.Second

// expireBatch is how many leases are ended at a time.
const expireBatch = 128

func newLeases(c clock.Clock, owns func(name []byte) bool, submit func([]op.Op) []*Pending) *leases {
	return &leases{clock: c, owns: owns, submit: submit, byLock: map[string]heldLock{}, wake: newSignal()}
}

// observe is told of changes by the state machine.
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

// replace makes the holds of a state the leases of a lock. A hold that was known with the same grant keeps its end. l.mu is held.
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

// find is the place of a hold's owner among leases, or -1. Both lists have the holders in the order in which they came, so of many
// it is looked for from where the one before it was found.
func find(es []*lease, h *op.Hold) int {
	return slices.IndexFunc(es, func(e *lease) bool { return e.owner == string(h.Owner) })
}

func (l *leases) forget(es []*lease) {
	for _, e := range es {
		heap.Remove(&l.due, e.index)
	}
}

// mode is how a lock is held.
func (l *leases) mode(name []byte) lockMode {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byLock[string(name)].lockMode
}

// mayHoldSearchMax is among how many holders an owner is looked for.
const mayHoldSearchMax = 64

// mayHold tells whether an owner may be one of the holders of a lock. False: it is none. Among very many it is not looked for.
func (l *leases) mayHold(name, owner []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.byLock[string(name)].leases
	return len(held) > mayHoldSearchMax || slices.ContainsFunc(held, func(e *lease) bool { return e.owner == string(owner) })
}

// lead starts every lease in the store afresh. Changes that are applied meanwhile are seen by observe and not overwritten.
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

// load starts every lease of a range afresh, as lead does.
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

// beginLoad begins to read leases from the store: what is applied from now on is newer.
func (l *leases) beginLoad() *leaseLoad {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &leaseLoad{freed: map[string]bool{}}
	if l.leading {
		l.loads = append(l.loads, r)
	}
	return r
}

// loaded takes what was read of a lock, unless something newer is known of it, or the leadership in which it was read is over.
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

// narrow forgets the leases of locks that are another partition's by now.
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

// follow forgets all leases: they are the next leader's.
func (l *leases) follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = false
	l.byLock = map[string]heldLock{}
	l.due, l.loads = nil, nil
}

// run says in the log which leases have run out, until stopped.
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

// expired gives the operations that end the leases that have run out, or how long there is nothing to do.
func (l *leases) expired() (fsm.Unit, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Mono()
	var batch fsm.Unit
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

// proposeExpiries proposes the ends of leases, in one entry. Each is a unit of its own: a lock that a transaction has written keeps no other from its end.
// What was applied comes back by observe; what was not is said again later.
func (l *leases) proposeExpiries(ends fsm.Unit, stop <-chan struct{}) {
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

// expiryApplied forgets a lease that was not there any more when its end was applied. That the partition did not have the lock then may have been
// because it was frozen: if it goes on by now, so does the lease, and its end is said again.
func (l *leases) expiryApplied(end *op.LockExpire, res *op.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if res.Status == op.Moved && !l.owns(end.Name) || res.Status == op.OK && !res.Done {
		l.drop(string(end.Name), string(end.Owner), end.Granted)
	}
}

// drop forgets a lease. l.mu is held.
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

// remaining puts what is left of each hold's lease into a lock's state.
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

// dueHeap orders leases by their end.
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
