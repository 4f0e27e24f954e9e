package mvcc

import (
	"bytes"
	"cmp"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Export calls fn with the visible version of each name of a space in [from, to) that follows
// after, in slot and name order. If since is not zero, it visits only newer versions, includes
// tombstones, and reports expired versions as tombstones. It calls stop before each name and ends
// if stop returns true. The arguments of both callbacks are valid only during the call.
//
// A NOREV version that was replaced after the read timestamp has no value. Export substitutes the
// current version, so that a frequently written name is not missing from a backup.
func (a *At) Export(sp op.Space, from, to op.Position, after op.Name, since op.Timestamp,
	stop func(next op.Name) bool, fn func(op.Name, Record) (more bool, err error),
) error {
	lo, hi := storage.Bounds(storage.KindCurrent, sp, from, to)
	if after.Space != 0 {
		if next := append(storage.AppendCurrent(nil, after), 0); bytes.Compare(next, lo) > 0 {
			lo = next
		}
	}
	return scanCurrent(a.r, lo, hi, min(cmp.Or(since, a.Now()), a.Now()), stop, func(n op.Name, current stored) (bool, error) {
		s, err := a.selectVersion(n, current)
		if err != nil {
			return false, err
		}
		if s.flushedBy(a.at) {
			s = s.flushTombstone()
		}
		if s.lost {
			s = substitute(s, current)
		}
		if !s.liveAt(a.at) {
			s.Record, s.chunks = Record{TS: s.TS, Rev: s.Rev, Type: s.Type, Deleted: true}, 0
		}
		if s.TS <= since || s.Deleted && since == 0 {
			return true, nil
		}
		if err := s.loadValue(a.r, n); err != nil {
			return false, err
		}
		return fn(n, s.Record)
	})
}

// substitute returns the current version as the replacement for one whose value is lost. It keeps the
// lease of the lost one, because the backup has the attachments of that time. A collection cannot
// replace it, because the backup lacks its pages, so the result is then a tombstone.
func substitute(lost, current stored) stored {
	if current.Type.IsCollection() && !lost.Type.IsCollection() {
		return stored{TS: current.TS, Rev: current.Rev, Type: lost.Type, Deleted: true}
	}
	if !current.Deleted {
		current.Lease = lost.Lease
	}
	return current
}

// Import writes a version from a backup with its original revision. An earlier backup may have
// restored a higher revision, if the name was deleted, collected and recreated in between. Import
// then continues from that one, so that no revision is used for two values.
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
