package coord

import (
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// workingSet holds what a transaction has read, and its pending writes.
type workingSet struct {
	limits         *Options
	names          map[string]*name // by keyOf
	order          []*name          // in order of first use
	scans          []op.ScannedRange
	earliestExpiry op.Timestamp // the transaction must commit before it, unless it is 0

	attachments map[string]*attachmentCount // by the key of the lease; see leasenames.go

	prefetched map[string]prefetched // by keyOf; see prefetch.go
	cache      valueCache
	pages      pageCache
	bytes      int // approximate memory use, without the caches
	writes     int // number of names written, without pages
	pageWrites int // number of pages written
	pageBytes  int // their part of bytes; undoStep does not lower it
	overdraft  overdraftState
	charge     charge
	allowed    int         // bytes by which the transaction may exceed Options.WorkingBytesMax
	undoLog    []undoEntry // changes of the current step, oldest first
	stepStart  savepoint   // reads before the current step
}

func newWorkingSet(limits *Options) workingSet {
	return workingSet{limits: limits, names: map[string]*name{}}
}

// name is an entry of the working set.
type name struct {
	id       op.Name
	seen     op.ReadVersion // version at S
	record   mvcc.Record    // that version if live, else only its revision; valueCache says when it lacks its value
	expired  bool           // that version has expired; record has the revision of its deletion
	written  bool
	undoable bool        // the undo log of the current step has it
	next     mvcc.Record // pending write
	events   op.Events   // keyspace events of the pending write
	// sealed is the version that an earlier step has written, or nil. next equals it until the
	// running step writes the name.
	sealed *mvcc.Record
}

// base returns the version that the pending write replaces.
func (n *name) base() *mvcc.Record {
	if n.sealed != nil {
		return n.sealed
	}
	return &n.record
}

// changed reports whether the name has a pending write that is not sealed.
func (n *name) changed() bool { return n.written && (n.sealed == nil || n.undoable) }

// nameBytes is the approximate memory overhead of a name or a range.
const nameBytes = 256

// write returns the content of the name's intent.
func (n *name) write() op.Write {
	return op.Write{Name: n.id, Type: n.next.Type, Value: n.next.Value, Deleted: n.next.Deleted, NoRev: n.next.NoRev,
		ExpireAt: n.next.ExpireAt, KeepRev: n.next.Rev == n.base().Rev, Lease: n.next.Lease, Events: n.events.Beside(n.next.Value)}
}

const keyBufferBytes = 128

func keyOf(id op.Name) string {
	var buf [keyBufferBytes]byte
	return string(storage.AppendCurrent(buf[:0], id))
}

// find returns the entry of a name, or nil. Unlike keyOf, it does not allocate for a short name.
func (s *workingSet) find(id op.Name) *name {
	var buf [keyBufferBytes]byte
	return s.names[string(storage.AppendCurrent(buf[:0], id))]
}

// unread returns the distinct names that are not in the working set.
func (s *workingSet) unread(ids []op.Name) (fresh []op.Name) {
	seen := map[string]bool{}
	for _, id := range ids {
		key := keyOf(id)
		if s.names[key] != nil || seen[key] {
			continue
		}
		fresh = append(fresh, id)
		seen[key] = true
	}
	return fresh
}

func (s *workingSet) add(id op.Name, out *op.Outcome) {
	n := &name{id: id, seen: op.ReadVersion{Name: id, TS: out.TS, Live: out.Found}, record: mvcc.Record{Rev: out.Rev}}
	if out.Found {
		n.record = mvcc.Record{TS: out.TS, Rev: out.Rev, Type: out.Key().Type, NoRev: out.Done, ExpireAt: out.ExpireAt, Value: out.Value,
			Lease: out.Key().Lease, OmittedBytes: uint32(out.Key().OmittedBytes)}
	}
	if !out.Found && out.ExpireAt != 0 { // see expired.go
		n.expired, n.record.Rev = true, out.Rev+1
	}
	s.addName(n)
}

func (s *workingSet) addName(n *name) {
	s.names[keyOf(n.id)] = n
	s.order = append(s.order, n)
	s.bytes += nameBytes + 2*(len(n.id.Key)+len(n.id.Sub))
	s.cache.add(n)
}

// undoEntry is the pending write of a name before the current step changed it.
type undoEntry struct {
	n       *name
	written bool
	next    mvcc.Record
	events  op.Events
}

// logUndo adds a name to the undo log before its first change in a step.
func (s *workingSet) logUndo(n *name) {
	if !n.undoable {
		s.undoLog = append(s.undoLog, undoEntry{n, n.written, n.next, n.events})
		n.undoable = true
	}
}

// write sets the pending write of a name.
func (s *workingSet) write(n *name, r mvcc.Record) error {
	s.logUndo(n)
	s.setPending(n, r, true)
	return s.checkLimits()
}

func (s *workingSet) unwrite(n *name) {
	s.logUndo(n)
	s.setPending(n, mvcc.Record{}, false)
}

// setPending replaces the pending write of a name, and updates the size and the counts of writes.
func (s *workingSet) setPending(n *name, next mvcc.Record, written bool) {
	count := &s.writes
	if n.isPage() {
		count = &s.pageWrites
	}
	if n.written {
		*count--
	}
	if written {
		*count++
	}
	s.bytes += len(next.Value) - len(n.next.Value)
	s.countAttachment(n, -1)
	n.next, n.written = next, written
	s.countAttachment(n, +1)
}

// savepoint is the extent of a transaction's reads at the start of a step.
type savepoint struct {
	names, scans, bytes int
	earliestExpiry      op.Timestamp
}

// beginStep starts a step that undoStep can revert. The buffer of pages must have been flushed.
func (s *workingSet) beginStep() {
	for _, was := range s.undoLog {
		was.n.undoable = false
	}
	clear(s.undoLog)
	s.undoLog = s.undoLog[:0]
	s.stepStart = savepoint{len(s.order), len(s.scans), s.bytes, s.earliestExpiry}
}

// undoStep reverts the writes of the current step. Its reads are still validated at commit, because its
// error may reveal them. With unread they are dropped too, for a step that exceeded the memory
// limit and so revealed nothing.
func (s *workingSet) undoStep(unread bool) {
	s.pages.buffer.Clear()
	for _, was := range slices.Backward(s.undoLog) {
		s.setPending(was.n, was.next, was.written)
		s.bytes += len(was.events) - len(was.n.events)
		was.n.events = was.events
	}
	if unread {
		s.dropStepReads()
	}
	s.beginStep()
}

// dropStepReads removes the reads of the current step from the working set.
func (s *workingSet) dropStepReads() {
	k := s.stepStart
	for _, n := range s.order[k.names:] {
		delete(s.names, keyOf(n.id))
	}
	clear(s.order[k.names:])
	s.pages.clear() // a key that is read again may have other pages
	s.order, s.scans, s.bytes, s.earliestExpiry = s.order[:k.names], s.scans[:k.scans], k.bytes, k.earliestExpiry
}

// checkLimits returns an error if the transaction exceeds its size limits.
func (s *workingSet) checkLimits() error {
	s.cache.trim(s.limits.WorkingBytesMax - s.bytes)
	switch o := s.limits; {
	case s.writes > o.NamesMax:
		return fmt.Errorf("%w: the transaction is too large (it writes more than %d keys); split it", errTooLarge, o.NamesMax)
	case s.bytes > o.WorkingBytesMax+s.allowed+s.overdraftBytes():
		return fmt.Errorf("%w: the transaction is too large (its keys and new values need more than %d bytes; see transaction-bytes-max)",
			errTooLarge, o.WorkingBytesMax+s.overdraftBytes())
	}
	return nil
}

// recordScan records a scanned range and the earliest expiry in it.
func (s *workingSet) recordScan(r op.ScannedRange, items []op.Item) error {
	if n := len(s.scans); n == 0 || !extend(&s.scans[n-1], &r) {
		s.scans = append(s.scans, r)
		s.bytes += nameBytes + len(r.Prefix) + len(r.Start) + len(r.End)
	}
	for i := range items {
		s.expireAt(items[i].ExpireAt)
	}
	return s.checkLimits()
}

// expireAt makes a commit at or after a timestamp conflict. It ignores 0.
func (s *workingSet) expireAt(at op.Timestamp) {
	s.earliestExpiry = op.EarlierExpiry(s.earliestExpiry, at)
}

// reads returns the versions that the transaction has read. A key stands for its pages.
func (s *workingSet) reads() (seen []op.ReadVersion) {
	for _, n := range s.order {
		if !n.isPage() {
			seen = append(seen, n.seen)
		}
	}
	return seen
}

// keys returns the keys of the names in the working set.
func (s *workingSet) keys() [][]byte {
	keys := make([][]byte, 0, len(s.order))
	for _, n := range s.order {
		if !n.isPage() {
			keys = append(keys, n.id.Key)
		}
	}
	return keys
}

// writtenKeys returns the keys of the written names that clients know, which excludes those of receipts.
func (s *workingSet) writtenKeys() (keys [][]byte) {
	for _, n := range s.order {
		if n.written && !n.isPage() && n.id.Space != op.SpaceIdem {
			keys = append(keys, n.id.Key)
		}
	}
	return keys
}

// firstExpiry returns the first timestamp at which something that the transaction read expires, or 0.
func (s *workingSet) firstExpiry() op.Timestamp {
	first := s.earliestExpiry
	for _, n := range s.order {
		if n.seen.Live {
			first = op.EarlierExpiry(first, n.record.ExpireAt)
		}
	}
	return first
}
