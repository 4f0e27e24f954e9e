package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Export goes through the names of a space between two positions, those behind after, in the order of slots and names, and gives the
// version of each that the read lands on. With since only versions above that, and then also deletions, and what has run out, as one.
// stop is asked before each name and ends the walk. What both get is valid until they return.
//
// Of a NOREV version that was replaced after the timestamp of the read there is no value any more. In its place stands the current
// version: a name must not be missing in a backup because it is written again and again.
func (a *At) Export(sp op.Space, from, to op.Position, after op.Name, since op.Timestamp, stop func(next op.Name) bool, fn func(op.Name, Record) (more bool, err error)) error {
	lo, hi := storage.Bounds(storage.KindCurrent, sp, from, to)
	if after.Space != 0 {
		if next := append(storage.AppendCurrent(nil, after), 0); bytes.Compare(next, lo) > 0 {
			lo = next
		}
	}
	return a.r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		n, err := storage.ParseCurrent(key)
		if err != nil || stop(n) {
			return false, err
		}
		current, err := decode(value)
		if err != nil {
			return false, err
		}
		s, err := a.settle(n, current)
		if err != nil {
			return false, err
		}
		if s.lost {
			s = current
		}
		if !s.liveAt(a.at) {
			s.Record, s.chunks = Record{TS: s.TS, Rev: s.Rev, Type: s.Type, Deleted: true}, 0
		}
		if s.TS <= since || s.Deleted && since == 0 {
			return true, nil
		}
		if err := s.fill(a.r, n); err != nil {
			return false, err
		}
		return fn(n, s.Record)
	})
}

// Import writes a version that a backup has, with the revision that it had there. Where an earlier backup had a higher one, as the name was
// deleted, forgotten and made anew in between, revisions go on from that: none is ever used for two values.
func (w *Working) Import(n op.Name, rec Record) error {
	r, err := w.row(n)
	if err != nil || rec.Deleted && !r.had {
		return err
	}
	if rec.TS = w.end; rec.Rev < r.old.Rev {
		rec.Rev = r.old.Rev + 1
	}
	r.next, r.written = rec, true
	return nil
}
