package fsm

import (
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A merge moves no bytes, as a split does not. The right one is frozen in its own log: from there on no entry changes anything of it,
// so all its replicas have the same, wherever each has come to. When the stores of all members have that for good, the left one's log
// takes it over: in one batch the left one's range ends where the right one's did, and the right one has a grave, which claims nothing.
//
// What has no name:
//
//   - The safe point is the larger one of the two.
//   - The counts are added. Where one has to be counted anew, so has the sum.
//   - Timestamps: the Merge's own was asked for after the freeze, so it is above all that the right one has written, served or closed.
//   - The results kept under numbers end with the right one. A number belongs to a lane, which leads to one partition, and nothing that
//     comes for the right one is run any more; who does not know the end of what it sent there by then ends as uncertain.
//
// Invariants: a partition is absorbed only where it is frozen for just this merge, so no replica takes over less than another. After a
// Fence of the left one no Merge of before happens, so what is then unfrozen is not absorbed. The record of a frozen partition is written
// only by who holds its handover, and only while it is there: its own replica here, which may still apply entries that
// change nothing, does not bring it back.

// Frozen is for which attempt a partition is frozen.
type Frozen struct {
	By    uint32 // its left neighbour; 0: it is not frozen
	Epoch uint64 // of that one, at which it may take it over
}

// Absorbed is a partition that was taken over.
type Absorbed struct {
	ID    uint32
	Epoch uint64 // of the partition that took it over, behind that
}

// subsumedMax is how many of the latest are kept. One would do for snapshots: the next merge waits until all members have the last one.
const subsumedMax = 16

// freeze stops the partition for its left neighbour.
func (a *applier) freeze(o *op.Freeze) op.Result {
	s, attempt := &a.next, Frozen{o.By, o.Left}
	switch {
	case s.Frozen == attempt && o.By != Meta:
		return op.Result{Done: true, Rev: s.Epoch}
	case o.Epoch != s.Epoch, o.By == Meta, o.By == a.id, Compare(o.From, s.From) != 0,
		s.Frozen.By != 0 && (s.Frozen.By != o.By || s.Frozen.Epoch > o.Left):
		return op.Result{Rev: s.Epoch}
	}
	s.Frozen = attempt
	s.Epoch++
	a.rangeChanged = true
	return op.Result{Done: true, Rev: s.Epoch}
}

// unfreeze lets the partition go on, and keeps what was proposed before from freezing it.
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

// merge takes the right neighbour over. le is the entry that it is in.
func (a *applier) merge(b *entryBatch, o *op.Merge, le *LogEntry) (op.Result, error) {
	s := &a.next
	if o.Epoch != s.Epoch || IsEnd(s.To) || !sameMembers(o.Members, le.Members) {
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
		a.subsume(b, o.Right, &right)
	case le.Member:
		return op.Result{}, fmt.Errorf("partition %d cannot merge with partition %d: its local replica is not frozen for this merge", a.id, o.Right)
	default: // it reads an old log, of a time when it was no member: the other one's data never were complete here
		s.Empty, s.Epoch = true, s.Epoch+1
	}
	s.Ranged = le.Index
	return op.Result{Done: true, Rev: s.Epoch}, nil
}

func (a *applier) subsume(b *entryBatch, id uint32, right *State) {
	s := &a.next
	s.To, s.Epoch = right.To, max(s.Epoch, right.Epoch)+1
	s.Safe, s.Intents, s.Uncounted = max(s.Safe, right.Safe), s.Intents+right.Intents, s.Uncounted || right.Uncounted
	for i := range s.Live {
		s.Live[i] += right.Live[i]
	}
	all := slices.Concat(s.Absorbed, []Absorbed{{id, s.Epoch}})
	s.Absorbed = all[max(0, len(all)-subsumedMax):]
	children := slices.DeleteFunc(slices.Concat(s.Children, right.Children), func(c Child) bool { return Overlap(c.From, c.To, s.From, s.To) })
	s.Children = children[max(0, len(children)-childrenMax):]
	b.Delete(storage.AppendPartition(nil, id, whatState))
	b.Delete(storage.AppendPartition(nil, id, whatSplitRecord))
	saveTombstone(b, &Grave{ID: id, From: right.From, To: right.To, Absorbed: true})
	a.txns.clear()
	a.cache.clear() // of names that it had before a split it may hold what they were then
	a.subsumed = append(a.subsumed, id)
}

// sameMembers compares the ids of members.
func sameMembers(ids [][]byte, members []Member) bool {
	if len(ids) != len(members) {
		return false
	}
	for _, member := range members {
		if !slices.ContainsFunc(ids, func(id []byte) bool { return string(id) == member.ID }) {
			return false
		}
	}
	return true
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
		l.store.Handover(id).Lock()
		l.held = append(l.held, id)
	}
}

func (l *mergeLocks) unlockAll() {
	for _, id := range l.held {
		l.store.Handover(id).Unlock()
	}
	l.held = nil
}

// isSubsumed tells that the partition was taken over by another replica in the store. The handover is held.
func (m *Machine) isSubsumed() (bool, error) {
	snap := m.store.Snapshot()
	defer snap.Close()
	_, found, err := LoadState(snap, m.id)
	return !found, err
}

// applySubsumed gives the results of entries of a partition that was taken over: they change nothing. What has a number may have run before.
func applySubsumed(entries []LogEntry, results [][]op.Result) error {
	for i, le := range entries {
		e, err := DecodeEntry(le.Data)
		if err != nil {
			return err
		}
		results[i] = []op.Result{}
		for k, u := range e.Units {
			end := op.Result{Status: op.Moved}
			if slices.ContainsFunc(e.Numbers, func(n Number) bool { return k >= n.At && k < n.At+n.Units }) {
				end.Status = op.Unknown
			}
			for range u {
				results[i] = append(results[i], end)
			}
		}
	}
	return nil
}

// FrozenFor is for which attempt the partition is frozen, as of the last batch.
func (m *Machine) FrozenFor() Frozen { return m.state.Load().Frozen }
