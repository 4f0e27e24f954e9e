package fsm

import (
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A merge moves no data. First the right partition is frozen in its own log. No later entry changes
// its data, so all of its replicas are identical, however far each has applied. Once all members
// have stored the freeze durably, the left partition applies Merge. In one batch, it extends its
// range to the end of the right one and writes a tombstone for it that reserves nothing.
//
// State that does not belong to a key is combined as follows:
//
//   - The safe point is the larger of the two.
//   - The version is the higher of the two. The other partition is upgraded first.
//   - The keys of each side keep their lease clock.
//   - The key counters are added. If either needs a Recount, so does the sum.
//   - The timestamp of the Merge was requested after the freeze, so it is above everything that the
//     right partition has written, served or closed.
//   - The right partition's deduplication table is dropped. Request ids are per partition, and
//     nothing addressed to the right one runs any more. The node gets a copy (see FinalRequests) for
//     the senders that do not yet know the outcome of a write.
//
// Invariants:
//
//  1. A replica subsumes its neighbour only if that is frozen for exactly this attempt, so all
//     replicas take over the same data.
//  2. After a Fence in the left log, no earlier Merge takes effect, so the right partition can be
//     unfrozen safely.
//  3. The record of a frozen partition is written only under its merge lock, and only while it
//     exists. The subsumed replica may still apply no-op entries, but cannot recreate its record.

// Frozen identifies the merge attempt for which a partition is frozen.
type Frozen struct {
	By    uint32 // the left neighbour; 0 if the partition is not frozen
	Epoch uint64 // the neighbour's epoch at which it may merge
}

// Subsumed identifies a partition that was merged into this one.
type Subsumed struct {
	ID    uint32
	Epoch uint64 // this partition's epoch after the merge
}

// subsumedMax is the number of recent merges that the record keeps. Snapshots need only one,
// because a merge waits until all members have applied the previous one.
const subsumedMax = 16

func (a *applier) freeze(o *op.Freeze) op.Result {
	s, attempt := &a.next, Frozen{o.By, o.Left}
	switch {
	case s.Frozen == attempt && o.By != Meta:
		return op.Result{Done: true, Rev: s.Epoch}
	case o.Epoch != s.Epoch, o.By == Meta, o.By == a.id, Compare(o.From, s.From) != 0, s.flushing(),
		s.Frozen.By != 0 && (s.Frozen.By != o.By || s.Frozen.Epoch > o.Left):
		return op.Result{Rev: s.Epoch}
	}
	s.Frozen = attempt
	s.Epoch++
	a.rangeChanged = true
	return op.Result{Done: true, Rev: s.Epoch}
}

// unfreeze resumes the partition. It raises the epoch, so that a Freeze still in flight is a no-op.
func (a *applier) unfreeze(o *op.Unfreeze) op.Result {
	s := &a.next
	if o.Epoch != s.Epoch || s.Frozen.By != 0 && (s.Frozen.By != o.By || s.Frozen.Epoch > o.Left) {
		return op.Result{Rev: s.Epoch}
	}
	a.rangeChanged = a.rangeChanged || s.Frozen.By != 0
	s.Frozen = Frozen{}
	s.Epoch++
	return op.Result{Done: true, Rev: s.Epoch}
}

// merge subsumes the right neighbour.
func (a *applier) merge(b *entryBatch, o *op.Merge, ts op.Timestamp) (op.Result, error) {
	s, le := &a.next, a.entry
	if o.Epoch != s.Epoch || IsEnd(s.To) || s.flushing() || !sameMembers(o.Members, le.Members) {
		return op.Result{Rev: s.Epoch}, nil
	}
	a.mergeLocks.lock(o.Right)
	right, found, err := LoadState(b, o.Right)
	if err != nil {
		return op.Result{}, err
	}
	whole := found && !right.Empty && right.Frozen == Frozen{a.id, o.Epoch} && Compare(right.From, s.To) == 0
	a.rangeChanged = true
	switch {
	case whole:
		requests, err := loadFinalRequests(b, o.Right)
		if err != nil {
			return op.Result{}, err
		}
		a.finalRequests = append(a.finalRequests, requests)
		v := max(s.Version, right.Version)
		a.upgrade(s, v, ts)
		a.upgrade(&right, v, ts)
		a.subsume(b, o.Right, &right)
	case le.Member:
		return op.Result{}, fmt.Errorf("partition %d cannot merge with partition %d: its local replica is not frozen for this merge",
			a.id, o.Right)
	// This replica is replaying entries from before it became a member, so it never had the right
	// partition's data. It needs a snapshot.
	default:
		s.Empty, s.Epoch = true, s.Epoch+1
	}
	s.RangeIndex = le.Index
	return op.Result{Done: true, Rev: s.Epoch}, nil
}

func (a *applier) subsume(b *entryBatch, id uint32, right *State) {
	s := &a.next
	s.Leases.merge(&right.Leases, right.From)
	s.To, s.Epoch = right.To, max(s.Epoch, right.Epoch)+1
	s.Safe, s.Intents, s.Uncounted = max(s.Safe, right.Safe), s.Intents+right.Intents, s.Uncounted || right.Uncounted
	for i := range s.Live {
		s.Live[i] += right.Live[i]
	}
	for i := range s.DatabaseKeys {
		s.DatabaseKeys[i] += right.DatabaseKeys[i]
	}
	all := slices.Concat(s.Subsumed, []Subsumed{{id, s.Epoch}})
	s.Subsumed = all[max(0, len(all)-subsumedMax):]
	children := slices.DeleteFunc(slices.Concat(s.Children, right.Children), func(c Child) bool { return Overlap(c.From, c.To, s.From, s.To) })
	s.Children = children[max(0, len(children)-childrenMax):]
	b.Delete(storage.AppendPartition(nil, id, whatState))
	b.Delete(storage.AppendPartition(nil, id, whatSplitRecord))
	saveTombstone(b, &Tombstone{ID: id, From: right.From, To: right.To, Subsumed: true})
	a.dropHistory(b)
	a.cache.clear() // it may hold stale records of keys that a split once gave away
	a.subsumed = append(a.subsumed, id)
}

func sameMembers(ids [][]byte, members []Member) bool {
	listed := func(m Member) bool {
		return slices.ContainsFunc(ids, func(id []byte) bool { return string(id) == m.ID })
	}
	return len(ids) == len(members) && every(members, listed)
}

// mergeLocks is the set of merge locks that a Machine holds. The merge lock of a frozen partition
// keeps other replicas in the store from writing that partition's record. A replica may hold its
// own lock for as long as a snapshot takes, but it never waits for another lock while it does.
type mergeLocks struct {
	store *storage.Store
	held  []uint32
}

// lock acquires the merge lock of a partition, unless it is already held, until unlockAll.
func (l *mergeLocks) lock(id uint32) {
	if !slices.Contains(l.held, id) {
		l.store.MergeLock(id).Lock()
		l.held = append(l.held, id)
	}
}

func (l *mergeLocks) unlockAll() {
	for _, id := range l.held {
		l.store.MergeLock(id).Unlock()
	}
	l.held = nil
}

// isSubsumed reports whether another replica in the store has subsumed this one. The caller must
// hold the merge lock.
func (m *Machine) isSubsumed() (bool, error) {
	snap := m.store.Snapshot()
	defer snap.Close()
	_, found, err := LoadState(snap, m.id)
	return !found, err
}

// applySubsumed fills in the results of entries for a subsumed partition, which change nothing. An
// operation with a request id may have run before, so its result is Unknown and not Moved.
func applySubsumed(entries []LogEntry, results [][]op.Result) error {
	for i, le := range entries {
		e, err := DecodeEntry(le.Data)
		if err != nil {
			return err
		}
		results[i] = []op.Result{}
		for k, u := range e.Batches {
			end := op.Result{Status: op.Moved}
			if slices.ContainsFunc(e.RequestIDs, func(n RequestID) bool { return k >= n.First && k < n.First+n.Batches }) {
				end.Status = op.Unknown
			}
			for range u {
				results[i] = append(results[i], end)
			}
		}
	}
	return nil
}

// FrozenFor returns the merge attempt for which the partition is frozen, as of the last batch.
func (m *Machine) FrozenFor() Frozen { return m.state.Load().Frozen }
