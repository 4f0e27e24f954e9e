package locktable

import (
	"container/heap"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/locks"
	"kahuna/mvcc"
)

// ttlTimers times the holds of a partition on the leader's monotonic clock. It observes every
// grant, extension and release as it is applied, and proposes a LockExpire when a TTL runs out.
// The partition's fsm.LeaseClock supplies the remaining time of the holds that began earlier.
// The same heap times the partition's leases (see leaserecords.go).
type ttlTimers struct {
	clock   clock.Clock
	metrics *Metrics
	state   func() fsm.State // the partition's applied state
	// notify passes work on a lease record to the node. It is called with mu held.
	notify func(op.LeaseID, LeaseTask)

	mu      sync.Mutex
	leading bool
	// paused is set while a new leader loads the timers and does not serve yet. Time stands still
	// at pausedAt.
	paused   bool
	pausedAt time.Duration
	byLock   map[string]heldLock
	byHold   map[holdKey]*ttlTimer
	due      dueHeap
	changes  uint64 // counts the calls of setLock
	records  int    // the entries of byHold that are lease records
	// nextRecord is when Table.Run next advances the lease clock, or 0 while no lock is held.
	nextRecord time.Duration
	nextCheck  time.Duration // when Table.Run next examines due, unless it is woken
	loads      []*timerLoad
	wake       chan struct{} // makes Table.Run look at the deadlines again
}

// timerLoad is a running load of timers from the store.
type timerLoad struct {
	// changed has the records written since the load began, of which its snapshot may show an older
	// version. The key of a lock's record has only the name.
	changed map[holdKey]bool
}

// heldLock is the mode of a held lock and the timers of the holds in the lock's own record.
type heldLock struct {
	lockMode
	inline []*ttlTimer
	list   op.Timestamp // the ID of its holder list, or 0
}

// holdKey identifies a stored hold. An owner can have a hold in the lock's record and a stale
// holder record at the same time.
type holdKey struct {
	name, owner string
	listed      bool // the hold has a holder record
	record      bool // set for a lease's record rather than a hold; name is its key
}

// ttlTimer is the deadline of a hold or of a lease.
type ttlTimer struct {
	holdKey
	token   op.Timestamp
	granted op.Timestamp
	list    op.Timestamp  // the holder list of a listed hold
	ends    time.Duration // on the monotonic clock
	index   int           // position in the heap
	seen    uint64        // the value of ttlTimers.changes when the lock's record last had the hold
	recordTimer
}

// recordInterval is how often a leader with held locks advances the lease clock in the log. A crash
// lengthens a TTL by at most this time, plus the time without a leader.
const recordInterval = 5 * time.Second

// expireRetry is the delay before an expiry that was not applied is proposed again.
const expireRetry = time.Second

// expireBatch is the maximum number of expiries proposed at once.
const expireBatch = 128

func newTTLTimers(c clock.Clock, state func() fsm.State, m *Metrics, notify func(op.LeaseID, LeaseTask)) *ttlTimers {
	return &ttlTimers{
		clock: c, metrics: m, state: state, notify: notify,
		byLock: map[string]heldLock{}, byHold: map[holdKey]*ttlTimer{}, wake: make(chan struct{}, 1),
	}
}

// isLockRecord reports whether a name is that of a lock's record or of a holder record.
func isLockRecord(n op.Name) bool { return n.Space == op.SpaceLock || n.Space == op.SpaceHold }

func recordKey(n op.Name) holdKey {
	return holdKey{string(n.Key), string(n.Sub), n.Space == op.SpaceHold, n.Space == op.SpaceLease}
}

// observe receives the changes that the state machine has applied.
func (l *ttlTimers) observe(changes []mvcc.Change) {
	for i := range changes {
		if c := &changes[i]; isLockRecord(c.Name) || c.Name.Space == op.SpaceLease {
			l.change(c)
		} else if op.IsCounter(c.Name) {
			l.counted(c)
		}
	}
}

func (l *ttlTimers) change(c *mvcc.Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.leading {
		return
	}
	for _, r := range l.loads {
		r.changed[recordKey(c.Name)] = true
	}
	s := l.state()
	_ = l.set(c.Name, c.Record, &s.Leases) // The state machine has validated the record.
}

// set updates the timers from a version of a lock or holder record. The caller holds l.mu, as for
// the following methods unless they lock it.
func (l *ttlTimers) set(n op.Name, rec mvcc.Record, c *fsm.LeaseClock) (err error) {
	key := recordKey(n)
	switch {
	case key.record:
		err = l.setRecord(key, rec, c)
	case key.listed && rec.Deleted:
		l.released(l.byHold[key], rec.TS)
	case key.listed:
		var h locks.Hold
		var list op.Timestamp
		h, list, err = locks.DecodeHold(rec)
		if err == nil {
			l.setHold(key, &h, c).list = list
		}
	case rec.Deleted:
		l.setLock(key.name, &locks.State{}, rec.TS, c)
	default:
		var s locks.State
		s, err = locks.Decode(rec)
		if err == nil {
			l.setLock(key.name, &s, rec.TS, c)
		}
	}
	if l.nextRecord == 0 && l.timing() {
		l.nextRecord = l.clock.Mono() + recordInterval
	}
	if l.nextDeadline() < l.nextCheck {
		notify.Send(l.wake)
	}
	return err
}

func (l *ttlTimers) setLock(name string, s *locks.State, at op.Timestamp, c *fsm.LeaseClock) {
	l.changes++
	inline := make([]*ttlTimer, len(s.Holds))
	for i := range s.Holds {
		h := &s.Holds[i]
		inline[i] = l.setHold(holdKey{name: name, owner: string(h.Owner)}, h, c)
		inline[i].seen = l.changes
	}
	for _, e := range l.byLock[name].inline {
		if e.seen != l.changes {
			l.released(e, at)
		}
	}
	if s.Holders() == 0 {
		delete(l.byLock, name)
		return
	}
	list, _ := s.List()
	l.byLock[name] = heldLock{modeOf(s), inline, list}
}

// setHold returns the timer of a hold. A hold whose grant is unchanged keeps its deadline.
func (l *ttlTimers) setHold(key holdKey, h *locks.Hold, c *fsm.LeaseClock) *ttlTimer {
	e := l.byHold[key]
	if e != nil && e.granted == h.Granted {
		return e
	}
	if e != nil && e.token != h.Token {
		l.released(e, h.Token)
	}
	l.forget(e)
	left := time.Duration(c.Remaining([]byte(key.name), h)) * time.Millisecond
	if h.TTLMilli == 0 {
		left = untimed
	}
	e = &ttlTimer{holdKey: key, token: h.Token, granted: h.Granted, ends: l.now() + left}
	l.byHold[key] = e
	heap.Push(&l.due, e)
	return e
}

// released is forget for a hold that has ended at a timestamp.
func (l *ttlTimers) released(e *ttlTimer, at op.Timestamp) {
	if e != nil && l.byHold[e.holdKey] == e {
		l.metrics.LockHold.Observe(time.Duration(at.UnixMilli()-e.token.UnixMilli()) * time.Millisecond)
		l.forget(e)
	}
}

// forget removes a timer, unless it is nil or was already removed.
func (l *ttlTimers) forget(e *ttlTimer) {
	if e != nil && l.byHold[e.holdKey] == e {
		heap.Remove(&l.due, e.index)
		delete(l.byHold, e.holdKey)
		if e.record {
			l.records--
		}
	}
}

// find returns the timer of a grant, or nil.
func (l *ttlTimers) find(name, owner []byte, granted op.Timestamp) *ttlTimer {
	for _, listed := range []bool{false, true} {
		if e := l.byHold[holdKey{string(name), string(owner), listed, false}]; e != nil && e.granted == granted {
			return e
		}
	}
	return nil
}

func (l *ttlTimers) now() time.Duration {
	if l.paused {
		return l.pausedAt
	}
	return l.clock.Mono()
}

// mode returns how a lock is held.
func (l *ttlTimers) mode(name []byte) lockMode {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byLock[string(name)].lockMode
}

// token returns the token of an owner's hold, or 0 if the owner does not hold the lock.
func (l *ttlTimers) token(name, owner []byte) op.Timestamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.byHold[holdKey{name: string(name), owner: string(owner)}]; e != nil {
		return e.token
	}
	if e := l.byHold[holdKey{name: string(name), owner: string(owner), listed: true}]; e != nil && e.list == l.byLock[e.name].list {
		return e.token
	}
	return 0
}

// lead loads the timers of a range. They resume when it returns, because no owner can extend its
// hold before the leader serves. Changes that are applied concurrently take precedence.
func (l *ttlTimers) lead(store *storage.Store, from, to op.Position) error {
	l.mu.Lock()
	l.leading, l.paused, l.pausedAt = true, true, l.clock.Mono()
	l.mu.Unlock()
	defer l.resume()
	return l.load(store, from, to)
}

func (l *ttlTimers) resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	pause := l.clock.Mono() - l.pausedAt
	for _, e := range l.due {
		e.ends += pause
	}
	l.paused = false
	notify.Send(l.wake)
}

func (l *ttlTimers) leads() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leading
}

// load reads the timers of a range from the store.
func (l *ttlTimers) load(store *storage.Store, from, to op.Position) error {
	r := l.beginLoad()
	defer l.endLoad(r)
	snap := store.Snapshot()
	defer snap.Close()
	for _, space := range []op.Space{op.SpaceLock, op.SpaceHold, op.SpaceLease} {
		err := mvcc.ScanCurrent(snap, space, from, to, func(n op.Name, rec mvcc.Record) error { return l.loaded(r, n, rec) })
		if err != nil {
			return fmt.Errorf("cannot load the TTLs of locks and leases: %w", err)
		}
	}
	return nil
}

// beginLoad registers a load. Changes applied from now on are newer than what it reads.
func (l *ttlTimers) beginLoad() *timerLoad {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &timerLoad{changed: map[holdKey]bool{}}
	if l.leading {
		l.loads = append(l.loads, r)
	}
	return r
}

// loaded adds a record that a load has read, unless a newer change is known, the partition no longer
// serves the lock, or the load belongs to an earlier leadership.
func (l *ttlTimers) loaded(r *timerLoad, n op.Name, rec mvcc.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.state()
	if r.changed[recordKey(n)] || !s.Owns(n.Key) || !slices.Contains(l.loads, r) {
		return nil
	}
	return l.set(n, rec, &s.Leases)
}

func (l *ttlTimers) endLoad(r *timerLoad) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loads = slices.DeleteFunc(l.loads, func(other *timerLoad) bool { return other == r })
}

// narrow drops the timers of names that the partition no longer owns.
func (l *ttlTimers) narrow(owns func(name []byte) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.byLock, func(name string, _ heldLock) bool { return !owns([]byte(name)) })
	for key, e := range l.byHold {
		if !owns([]byte(key.name)) {
			l.forget(e)
		}
	}
}

// follow drops all timers. The next leader loads them from the store.
func (l *ttlTimers) follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = false
	l.byLock, l.byHold = map[string]heldLock{}, map[holdKey]*ttlTimer{}
	l.due, l.loads, l.nextRecord, l.records = nil, nil, 0, 0
}

func (l *ttlTimers) timing() bool { return len(l.byLock) > 0 || l.records > 0 }

// remaining replaces the TTL of each hold in state with its remaining time.
func (l *ttlTimers) remaining(at op.Timestamp, name []byte, state *op.LockState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for i := range state.Holds {
		h := &state.Holds[i]
		switch e := l.find(name, h.Owner, h.Granted); {
		case h.TTLMilli == 0: // The hold has no time limit.
		case e != nil:
			h.TTLMilli = max(0, (e.ends - now).Milliseconds())
		default:
			h.TTLMilli = l.estimate(at, h.Granted, h.TTLMilli)
		}
	}
}

// estimate returns the remaining milliseconds of a grant that a read has seen, but that has no timer because it has been
// renewed or ended since. It counts up to the read's timestamp. For mvcc.Latest it counts up to the last applied write,
// which is not older than the one that has removed the timer.
func (l *ttlTimers) estimate(at, granted op.Timestamp, ttlMilli int64) int64 {
	if at == mvcc.Latest {
		at = l.state().Last
	}
	return max(1, ttlMilli-max(0, at.UnixMilli()-granted.UnixMilli()))
}

// dueHeap orders timers by deadline.
type dueHeap []*ttlTimer

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].ends < h[j].ends }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *dueHeap) Push(x any) {
	e := x.(*ttlTimer)
	e.index = len(*h)
	*h = append(*h, e)
}
func (h *dueHeap) Pop() any {
	last := (*h)[len(*h)-1]
	(*h)[len(*h)-1] = nil
	*h = (*h)[:len(*h)-1]
	return last
}
