package fsm

import (
	"errors"
	"fmt"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Meta is the id of the partition that holds what the cluster agrees on about itself.
const Meta uint32 = 0

// LogEntry is a committed entry of the partition's log.
type LogEntry struct {
	Index uint64
	Term  uint64
	Data  []byte
	// Members are those of the partition's group at this place in the log. Member: this replica's node is one of them. Only a Split and
	// a Merge need to know.
	Members []Member
	Member  bool
}

// Observer is told, after each batch is in the store, what became of names. It is called on the goroutine that applies and must
// not wait.
type Observer func(changes []mvcc.Change)

// Machine is one partition's replica. Apply is for one goroutine; Read and the getters are for any.
type Machine struct {
	store    *storage.Store
	id       uint32
	state    atomic.Pointer[State]
	notified atomic.Pointer[State] // as of the last batch that the observer was told of
	observer atomic.Pointer[Observer]
	restores atomic.Uint64 // begun
	restored atomic.Uint64 // and ended
	// metaObserver is told that documents of the meta group have changed, as observer is of names.
	metaObserver atomic.Pointer[func()]
	// rangeObserver is told that the range has changed.
	rangeObserver atomic.Pointer[func(RangeChange)]

	safe    atomic.Uint64 // see Safe
	cache   *recordCache
	applier applier
}

// RangeChange is what has become of a partition's range.
type RangeChange struct {
	Before   State    // before the batch, or the snapshot, in which it changed
	Born     []uint32 // from it here: those that have a record now, and those of which this node is to have no replica, which have a grave that is to be cleared
	Absorbed []uint32 // by it here: what is left of them is to be removed
}

// Gained is the part of the range that the partition answers for now and did not before, if there is some.
func (c *RangeChange) Gained(now *State) (from, to op.Position, some bool) {
	switch {
	case !now.serves():
		return from, to, false
	case !c.Before.serves():
		return now.From, now.To, true
	}
	some = !IsEnd(c.Before.To) && (IsEnd(now.To) || Compare(c.Before.To, now.To) < 0)
	return c.Before.To, now.To, some
}

// These say why a partition is not made. Nothing was changed.
var (
	ErrExists = errors.New("partition already exists")
	// ErrClaimed: another replica in the store claims some of the range, or what one has left there is not cleared yet.
	ErrClaimed = errors.New("range is reserved by another replica on this node")
)

// Create makes a partition that owns a range and has applied nothing: its log begins with nothing before it. It is ErrExists when it
// stands, ErrClearing when an earlier replica of it is still being cleared, and ErrClaimed.
func Create(store *storage.Store, id uint32, from, to op.Position) error {
	return create(store, id, &State{Epoch: 1, From: from, To: to})
}

// CreateEmpty makes a replica of a partition whose range has changed since it was made, or that began with a state. It owns nothing
// until a snapshot has filled it, but claims the range. Errors are those of Create.
func CreateEmpty(store *storage.Store, id uint32, from, to op.Position) error {
	return create(store, id, &State{Empty: true, From: from, To: to})
}

func create(store *storage.Store, id uint32, s *State) error {
	b := store.NewBatch()
	defer b.Discard()
	if _, ok, err := LoadState(b, id); err != nil || ok {
		if ok {
			return fmt.Errorf("%w: %d", ErrExists, id)
		}
		return err
	}
	g, found, err := LoadGrave(b, id)
	switch {
	case err != nil || found && !g.Cleared:
		return errors.Join(err, fmt.Errorf("%w: partition %d", ErrClearing, id))
	case g.Absorbed:
		return fmt.Errorf("%w: partition %d was merged into its left neighbour", ErrClaimed, id)
	}
	if by, err := reservedBy(b, id, s.From, s.To); err != nil || by != id {
		return errors.Join(err, fmt.Errorf("%w: partition %d overlaps partition %d", ErrClaimed, by, id))
	}
	saveState(b, id, s)
	return b.Commit()
}

// Open opens a partition that was created before.
func Open(store *storage.Store, id uint32) (*Machine, error) {
	snap := store.Snapshot()
	defer snap.Close()
	s, ok, err := LoadState(snap, id)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("partition %d is not in the store", id)
	}
	m := &Machine{store: store, id: id, cache: newRecordCache()}
	m.applier = applier{id: id, cache: m.cache, mergeLocks: mergeLocks{store: store}}
	m.applier.txns.clear()
	m.state.Store(&s)
	m.notified.Store(&s)
	m.raiseSafe(s.Safe)
	m.applier.dedup, err = loadDedupTable(snap, id)
	return m, err
}

// List gives the ids of the partitions in a store.
func List(store *storage.Store) (ids []uint32, err error) {
	snap := store.Snapshot()
	defer snap.Close()
	lo := []byte{byte(storage.KindPartition)}
	err = snap.Scan(lo, storage.PrefixEnd(nil, lo), false, true, func(key, _ []byte) (bool, error) {
		id, what, _, err := storage.ParsePartition(key)
		if err == nil && what == whatState {
			ids = append(ids, id)
		}
		return err == nil, err
	})
	return ids, err
}

// ID is the partition's number.
func (m *Machine) ID() uint32 { return m.id }

// State is the partition's record as of the last batch.
func (m *Machine) State() State { return *m.state.Load() }

// Filled tells whether there is a state to which the log can be applied.
func (m *Machine) Filled() bool { return !m.state.Load().Empty }

// Owns tells whether a name lies in the partition's range.
func (m *Machine) Owns(key []byte) bool { return m.state.Load().Owns(key) }

// Told is the partition's record as of the last batch that the observer was told of. An entry that is known to be applied is in it.
func (m *Machine) Told() State { return *m.notified.Load() }

// Applied is the index of the last entry whose effects are in the store.
func (m *Machine) Applied() uint64 { return m.state.Load().Index }

// Observe sets who is told about changes.
func (m *Machine) Observe(o Observer) { m.observer.Store(&o) }

// ObserveRange sets who is told, as Observe does, that the range has changed, or was frozen or unfrozen.
func (m *Machine) ObserveRange(f func(RangeChange)) { m.rangeObserver.Store(&f) }

// ObserveDocuments sets who is told that documents of the meta group may have changed, as Observe does; also after a Restore.
func (m *Machine) ObserveDocuments(f func()) { m.metaObserver.Store(&f) }

// Apply applies entries in the order of the log and returns the results of each, by operation. Entries at or below the applied
// index change nothing and have no results. An error is a fault: nothing of the batch in the making is in the store, and the
// machine is not to be used any more.
func (m *Machine) Apply(entries []LogEntry) ([][]op.Result, error) {
	results := make([][]op.Result, len(entries))
	for done := 0; done < len(entries); {
		n, err := m.applyBatch(entries[done:], results[done:])
		if err != nil {
			return nil, err
		}
		done += n
	}
	return results, nil
}

// applyBatch applies as many entries as fit one storage batch, at least one, and commits them.
func (m *Machine) applyBatch(entries []LogEntry, results [][]op.Result) (n int, err error) {
	a := &m.applier
	m.cache.advance()
	defer m.cache.advance()
	defer a.mergeLocks.unlockAll()
	if m.FrozenFor().By != 0 {
		a.mergeLocks.lock(m.id)
		if over, err := m.isSubsumed(); err != nil || over {
			return len(entries), errors.Join(err, applySubsumed(entries, results))
		}
	}
	b := m.store.NewBatch()
	defer b.Discard()
	before := m.State()
	a.effects = effects{next: before, changes: a.changes[:0]}
	for n < len(entries) && (n == 0 || b.Bytes() < batchBytesMax && b.Len() < batchKeysMax) {
		e := entries[n]
		if e.Index > a.next.Index {
			if results[n], err = a.applyEntry(b, e); err != nil {
				return 0, fmt.Errorf("partition %d, entry %d: %w", m.id, e.Index, err)
			}
			a.next.Index, a.next.Term = e.Index, e.Term
		}
		n++
	}
	saveState(b, m.id, &a.next)
	m.raiseSafe(a.next.Safe)
	if err := b.Commit(); err != nil {
		return 0, err
	}
	published := a.next
	m.state.Store(&published)
	m.notify(&before)
	m.notified.Store(&published)
	return n, nil
}

func (m *Machine) notify(before *State) {
	a := &m.applier
	if o := m.observer.Load(); o != nil && len(a.changes) > 0 {
		(*o)(a.changes)
	}
	clear(a.changes)
	if f := m.rangeObserver.Load(); f != nil && a.rangeChanged {
		(*f)(RangeChange{*before, a.children, a.subsumed})
	}
	if a.metaChanged {
		m.notifyMeta()
	}
}

func (m *Machine) notifyMeta() {
	if f := m.metaObserver.Load(); f != nil {
		(*f)()
	}
}
