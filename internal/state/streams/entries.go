package streams

import (
	"math"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// stream is an open stream.
type stream struct {
	state
	stored  *collection.Stream
	entries collection.Table
	groups  collection.Table
	exists  bool  // before the operation
	now     int64 // in Unix milliseconds
}

// entryKeys is the prefix of the entry table's keys.
var entryKeys prefix

func open(c *collection.Stream, now op.Timestamp) *stream {
	s := &stream{stored: c, entries: c.Entries(), groups: c.Groups(), now: now.UnixMilli()}
	_, s.exists = c.Record()
	if s.exists {
		st, ok := decodeState(c.State())
		s.checkRow(ok)
		s.state = st
	}
	return s
}

// Consecutive entries form blocks of about the size of Redis's nodes. An approximate trim removes
// whole blocks, so most additions to a capped stream write only at its end.
const (
	blockEntriesMax = 100
	blockBytesMax   = 4096
)

func (s *stream) add(o *op.StreamAdd) op.Result {
	if o.IfExists && !s.exists {
		return op.Result{}
	}
	id, status := s.newID(o)
	if status != op.OK {
		return op.Result{Status: status}
	}
	fields := collection.AppendFlat(nil, o.Fields...)
	b, size := &s.block, uint64(len(fields))
	if s.entries.Len() == 0 || b.entries >= blockEntriesMax || b.bytes+size > blockBytesMax {
		b.number, b.entries, b.bytes = b.number+1, 0, 0
	}
	b.entries++
	b.bytes += size
	if s.entries.Len() == 0 {
		s.firstID = id
	}
	s.entries.Put(entryKeys.id(id), b.number, fields)
	s.lastID = id
	s.entriesAdded++
	s.signals++
	res := resultOf(op.StreamResult{ID: id})
	if s.trim(&o.Trim) > 0 {
		res.SetSideEffect()
	}
	return res
}

func (s *stream) newID(o *op.StreamAdd) (op.StreamID, op.Status) {
	id := o.ID
	switch {
	case s.lastID == op.MaxStreamID:
		return id, op.Exhausted
	case o.Mode == op.GenerateID && uint64(s.now) <= s.lastID.Milli:
		id = s.lastID.Next()
	case o.Mode == op.GenerateID:
		id = op.StreamID{Milli: uint64(s.now)}
	case o.Mode == op.GenerateSeq && id.Milli == s.lastID.Milli && s.lastID.Seq < math.MaxUint64:
		id = s.lastID.Next()
	}
	if !s.lastID.Less(id) {
		return id, op.IDTooLow
	}
	return id, op.OK
}

// trim returns the number of entries that it has removed.
func (s *stream) trim(t *op.Trim) (n int) {
	switch {
	case t.By == op.TrimByLength:
		n = s.entries.Len() - atMost(t.MaxLen, s.entries.Len())
	case t.By == op.TrimByID && s.firstID.Less(t.MinID):
		n = s.entries.Seek(entryKeys.id(t.MinID))
	}
	if t.Approximate {
		n = s.blockStart(atMost(t.Limit, n))
	}
	if n > 0 {
		s.entries.RemoveRange(0, n)
		s.updateFirstID()
	}
	return n
}

// blockStart returns the first rank of the block that has a rank. It returns the length as it is.
func (s *stream) blockStart(rank int) int {
	if rank == 0 || rank == s.entries.Len() {
		return rank
	}
	block := s.entries.At(rank).Number
	for row := range s.entries.Range(0, rank, true) {
		if row.Number != block {
			break
		}
		rank--
	}
	return rank
}

func (s *stream) updateFirstID() {
	s.firstID = op.StreamID{}
	if s.entries.Len() > 0 {
		s.firstID = s.idAt(0)
	}
}

func (s *stream) idAt(rank int) op.StreamID { return s.idAfter(entryKeys, s.entries.At(rank).Key) }

func (s *stream) delete(ids []op.StreamID) (res op.Result) {
	for _, id := range ids {
		if !s.entries.Delete(entryKeys.id(id)) {
			continue
		}
		res.Int++
		if s.maxDeleted.Less(id) {
			s.maxDeleted = id
		}
		if id == s.firstID {
			s.updateFirstID()
		}
	}
	return res
}

func (s *stream) setID(o *op.StreamSetID) op.Result {
	n := s.entries.Len()
	switch {
	case o.ID.Less(s.maxDeleted):
		return op.Result{Status: op.IDBelowDeleted}
	case n > 0 && o.ID.Less(s.idAt(n-1)):
		return op.Result{Status: op.IDTooLow}
	case o.EntriesAdded >= 0 && o.EntriesAdded < int64(n):
		return op.Result{Status: op.OutOfBounds}
	}
	s.lastID = o.ID
	if o.EntriesAdded >= 0 {
		s.entriesAdded = uint64(o.EntriesAdded)
	}
	if !o.MaxDeleted.IsZero() {
		s.maxDeleted = o.MaxDeleted
	}
	s.signals++ // As in Redis, the command is a change even if it sets the old values.
	return op.Result{}
}

func (s *stream) readRange(o *op.StreamRange) op.Result {
	view := op.StreamResult{ID: s.lastID}
	if o.Count > 0 && !s.lastID.Less(o.First) {
		from, to := entryKeys.between(s.entries, o.First, o.Last)
		if n := atMost(o.Count, to-from); o.Reverse {
			from = to - n
		} else {
			to = from + n
		}
		view.Entries = s.readEntries(from, to, o.Reverse)
	}
	res := resultOf(view)
	res.SetCollection(op.CollectionResult{Len: int64(s.entries.Len())})
	record, _ := s.stored.Record()
	res.TS = record.TS
	return res
}

// readEntries is entriesIn for a read. It stops as soon as it knows that the result cannot fit.
func (s *stream) readEntries(from, to int, reverse bool) (all []op.StreamEntry) {
	s.stored.ExpectEntries(from, to)
	bytes := 0
	for row := range s.entries.Range(from, to, reverse) {
		e := s.decodeEntry(row)
		bytes += len(row.Key) + len(e.Fields)
		s.stored.Expect(bytes)
		all = append(all, e)
	}
	return all
}

func (s *stream) decodeEntry(row collection.Row) op.StreamEntry {
	return op.StreamEntry{ID: s.idAfter(entryKeys, row.Key), Fields: row.Value()}
}

// entriesIn returns the entries with ranks in [from, to).
func (s *stream) entriesIn(from, to int) (all []op.StreamEntry) {
	for row := range s.entries.Range(from, to, false) {
		all = append(all, s.decodeEntry(row))
	}
	return all
}

// entry returns the entry with an ID. It has no fields if it is missing or if justID is set.
func (s *stream) entry(id op.StreamID, justID bool) (e op.StreamEntry, found bool) {
	row, found := s.entries.Get(entryKeys.id(id))
	if justID {
		return op.StreamEntry{ID: id}, found
	}
	return op.StreamEntry{ID: id, Fields: row.Value()}, found
}

// mayHaveGapFrom reports whether an entry at or above an ID may have been deleted from between others.
func (s *stream) mayHaveGapFrom(id op.StreamID) bool {
	return !s.maxDeleted.Less(s.firstID) && !s.maxDeleted.Less(id)
}

// addedUpTo returns the number of entries that were ever added up to an ID, or op.UnknownCount. It
// knows that in the same cases as Redis, because replies show the difference. The stream must have
// entries.
func (s *stream) addedUpTo(id op.StreamID) int64 {
	added, length := int64(s.entriesAdded), int64(s.entries.Len())
	switch {
	case id == s.lastID:
		return added
	case s.lastID.Less(id), s.mayHaveGapFrom(s.firstID):
		return op.UnknownCount
	case id.Less(s.firstID):
		return added - length
	case id == s.firstID:
		return added - length + 1
	}
	return op.UnknownCount
}
