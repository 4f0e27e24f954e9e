package fsm

import (
	"errors"
	"fmt"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Meta is the id of the meta group, the partition that holds the cluster's metadata.
const Meta uint32 = 0

// LogEntry is a committed entry of the partition's log.
type LogEntry struct {
	Index uint64
	Term  uint64
	Data  []byte
	// Members is the group's configuration at this position in the log, and Member is set if it
	// includes this node. Only Split and Merge use them.
	Members []Member
	Member  bool
}

// Observer receives the changed keys after each batch has reached the store. It runs on the apply
// goroutine and must not block.
type Observer func(changes []mvcc.Change)

// Machine is the state machine of one replica. Only one goroutine may call Apply. Any goroutine may
// call Read and the getters.
type Machine struct {
	// These functions may be nil. They are called like an Observer, and must be set before the machine
	// is used.
	OnRange    func(RangeChange)       // the range has changed, or the partition was frozen or unfrozen
	OnFlush    func()                  // a flush has hidden keys
	OnMeta     func()                  // a batch or Restore may have changed metadata entries
	OnChecksum func(*ChecksumSnapshot) // must close the snapshot

	store    *storage.Store
	id       uint32
	state    atomic.Pointer[State]
	notified atomic.Pointer[State] // the state as of the last batch reported to the observers
	observer atomic.Pointer[Observer]
	restores atomic.Uint64 // restores started
	restored atomic.Uint64 // the value of restores when the last one finished
	safe     atomic.Uint64 // see Safe
	version  atomic.Uint32 // see Version
	cache    *recordCache
	applier  applier
	expiries expiryCounter
	exports  exportCheck
	// indexer adds the versions of each batch to the change index.
	indexer storage.ChangeWriter
}

// RangeChange describes a change of a partition's range or frozen state.
type RangeChange struct {
	Before State // the state before the batch or snapshot
	// Children are the partitions that were split off. Each has a record in the store or, if this
	// node is not a member, a tombstone whose data must be cleared.
	Children []uint32
	// Subsumed are the partitions that were merged into this one. Their replicas must be removed.
	Subsumed []uint32
	// FinalRequests has the deduplication tables of the subsumed partitions.
	FinalRequests []*FinalRequests
}

// Gained returns the part of the range that the partition serves now and did not serve before, if
// any.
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

// Create and CreateEmpty return these errors without changing anything.
var (
	ErrExists = errors.New("partition already exists")
	// ErrRangeReserved means that another replica, or its uncleared data, overlaps the range.
	ErrRangeReserved = errors.New("range is reserved by another replica on this node")
)

// Create creates a replica that owns a range and whose log starts at the beginning. It returns
// ErrExists, ErrRangeReserved, or ErrClearing if an earlier replica of the partition is not cleared
// yet.
func Create(store *storage.Store, id uint32, from, to op.Position) error {
	return create(store, id, &State{Epoch: 1, From: from, To: to})
}

// CreateEmpty creates an uninitialised replica, which reserves the range but owns nothing until it
// has applied a snapshot. It is for partitions whose log cannot be replayed from the beginning:
// split children, and those whose range has changed. It returns the same errors as Create.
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
	g, found, err := LoadTombstone(b, id)
	switch {
	case err != nil || found && !g.Cleared:
		return errors.Join(err, fmt.Errorf("%w: partition %d", ErrClearing, id))
	case g.Subsumed:
		return fmt.Errorf("%w: partition %d was merged into its left neighbour", ErrRangeReserved, id)
	}
	if by, err := reservedBy(b, id, s.From, s.To); err != nil || by != id {
		return errors.Join(err, fmt.Errorf("%w: partition %d overlaps partition %d", ErrRangeReserved, by, id))
	}
	saveState(b, id, s)
	return b.Commit()
}

// Open opens an existing replica.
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
	m.state.Store(&s)
	m.notified.Store(&s)
	m.raiseSafe(s.Safe)
	m.raiseVersion(s.Version)
	m.applier.dedup, err = loadDedupTable(snap, id)
	return m, err
}

// List returns the ids of the partitions in a store.
func List(store *storage.Store) (ids []uint32, err error) {
	snap := store.Snapshot()
	defer snap.Close()
	err = scanRows(snap, whatState, func(id uint32, _ []byte) error {
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

// ID returns the partition's id.
func (m *Machine) ID() uint32 { return m.id }

// State returns the partition's record as of the last batch.
func (m *Machine) State() State { return *m.state.Load() }

// Epoch returns State().Epoch.
func (m *Machine) Epoch() uint64 { return m.state.Load().Epoch }

// Initialized reports whether the replica has a state to which the log can be applied.
func (m *Machine) Initialized() bool { return !m.state.Load().Empty }

// Owns reports whether the partition serves a key.
func (m *Machine) Owns(key []byte) bool { return m.state.Load().Owns(key) }

// NotifiedState returns the partition's record as of the last batch reported to the observers. It
// includes every entry for which Apply has returned.
func (m *Machine) NotifiedState() State { return *m.notified.Load() }

// Applied returns the index of the last entry whose effects are in the store.
func (m *Machine) Applied() uint64 { return m.state.Load().Index }

// Observe sets the observer of changed keys.
func (m *Machine) Observe(o Observer) { m.observer.Store(&o) }

// Apply applies entries in log order and returns one result per operation for each. Entries at or
// below the applied index change nothing and have no results. An error is fatal: nothing of the
// current batch is in the store, and the machine must not be used again.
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

// applyBatch applies and commits as many entries as fit into one storage batch, and at least one.
func (m *Machine) applyBatch(entries []LogEntry, results [][]op.Result) (n int, err error) {
	a := &m.applier
	m.cache.beginBatch()
	defer m.cache.endBatch()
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
	for n < len(entries) && !a.checksumWanted && (n == 0 || joinsBatch(b, &entries[n])) {
		e := entries[n]
		if e.Index > a.next.Index {
			results[n], err = a.applyEntry(b, e)
			if err != nil {
				return 0, fmt.Errorf("partition %d, entry %d: %w", m.id, e.Index, err)
			}
			a.next.Index, a.next.Term = e.Index, e.Term
		}
		n++
	}
	saveState(b, m.id, &a.next)
	m.raiseSafe(a.next.Safe)
	m.raiseVersion(a.next.Version)
	if err := m.commit(b); err != nil {
		return 0, err
	}
	m.expiries.record(&a.effects)
	if a.checksumWanted {
		m.captureChecksumSnapshot(&a.next)
	}
	published := a.next
	m.state.Store(&published)
	m.notify(&before)
	m.notified.Store(&published)
	return n, nil
}

// commit commits the applier's batch, and maintains the node's indexes for it. The rows of the change
// index are not part of the batch, whose limits must be the same on every replica.
func (m *Machine) commit(b *storage.Batch) error {
	changes := m.applier.changes
	m.indexer.Begin(m.store)
	defer m.indexer.End()
	for i := range changes {
		if err := m.indexer.Add(changes[i].Name, changes[i].Record.TS); err != nil {
			return err
		}
	}
	if err := m.indexer.Flush(); err != nil {
		return err
	}
	if err := b.Commit(); err != nil {
		return err
	}
	for i := range changes {
		if changes[i].Record.Deleted {
			m.store.DeadSpans().CountDeletion(changes[i].Name.Space)
		}
	}
	return nil
}

func (m *Machine) notify(before *State) {
	a := &m.applier
	if o := m.observer.Load(); o != nil && len(a.changes) > 0 {
		(*o)(a.changes)
	}
	clear(a.changes)
	if m.OnRange != nil && a.rangeChanged {
		m.OnRange(RangeChange{*before, a.children, a.subsumed, a.finalRequests})
	}
	if m.OnFlush != nil && a.flushed {
		m.OnFlush()
	}
	if a.metaChanged {
		m.notifyMeta()
	}
}

func (m *Machine) notifyMeta() {
	if m.OnMeta != nil {
		m.OnMeta()
	}
}
