package mvcc

import (
	"kahuna/internal/op"
)

// From cluster version 4 on, the header of a key's version records how the previous value ended, unless
// a write simply replaced it. The change feed needs that in two cases:
//
//   - A tombstone records whether a command, an expiry or the end of a lease deleted the key.
//   - A key that has expired or was flushed gets its tombstone only later. If a write comes first, its
//     version records that the key had been absent, and the feed reports a deletion before the write.
//
// In the second case the deletion is not stored as a version, because it has no timestamp of its own.
// The feed may already have been read up to any timestamp below that of the write.

// DeleteForLease deletes a key because its lease has ended. The cause travels as the value of the
// pending tombstone, which transactions and intents carry, and Writer moves it to the header.
func DeleteForLease(v View, n op.Name) error {
	a, ok := v.(Annotator)
	if ok && v.Version() >= op.V4 {
		return a.DeleteWithValue(n, []byte{byte(op.ChangeLease)})
	}
	_, err := v.Delete(n)
	return err
}

// ending returns how the key's version old has ended when next replaces it.
func (w Writer) ending(old *stored, next *Record) op.ChangeEvent {
	lapsed := old.TS > 0 && !old.Deleted && !old.liveAt(next.TS)
	switch {
	case w.Version < op.V4:
		return op.ChangeUnknown
	case lapsed && old.visibleUntil() == old.ExpireAt:
		return op.ChangeExpiry
	case next.Deleted && len(next.Value) == 1:
		return op.ChangeEvent(next.Value[0])
	case next.Deleted || lapsed:
		return op.ChangeDelete
	}
	return op.ChangeUnknown
}

// visibleUntil returns the time at which the version expires or a flush hides it, or 0.
func (s *stored) visibleUntil() op.Timestamp { return op.EarlierExpiry(s.ExpireAt, s.flushedAt) }

// VisibleUntil returns the time at which the version expires or a flush hides it, or 0.
func (v *Version) VisibleUntil() op.Timestamp { return v.visibleUntil() }

// Event returns what the version of a key has done.
func (v *Version) Event() op.ChangeEvent {
	if v.Deleted {
		return v.ended
	}
	return op.ChangeSet
}

// ImpliedDeletion returns the deletion that precedes a write, if the write has replaced an expired or
// flushed version of a key.
func (v *Version) ImpliedDeletion() (deletion Version, ok bool) {
	if v.Deleted || v.ended == op.ChangeUnknown {
		return Version{}, false
	}
	tombstone := Record{TS: v.TS, Rev: v.Rev - 1, Type: op.TypeString, Deleted: true}
	return Version{stored{Record: tombstone, ended: v.ended}, v.Name}, true
}

// Predecessor returns the version of a name that the one at ts has replaced. found is false if that is a
// tombstone or does not exist. The result keeps n.
func Predecessor(r Reader, n op.Name, ts op.Timestamp) (v Version, found bool, err error) {
	s, err := older(r, n, ts-1)
	return Version{s, n}, err == nil && s.TS > 0 && !s.Deleted, err
}
