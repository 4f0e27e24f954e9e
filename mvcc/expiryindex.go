package mvcc

import (
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// The expiry index has exactly one entry for each current record with an expiry time, at or before
// that time. Moving an entry costs two writes, so a renewal leaves it in place while it is far in
// the future. The record stores by how much its entry is early. The index therefore follows from
// the current records, and is the same on every replica and after a snapshot.
//
// A name that is renewed often has its entry moved by one of the renewals, long before the entry is
// due. If the renewals stop, the entry becomes due early, and TTL expiry calls MoveExpiryEntry.

// entryTime returns the time of the record's entry in the expiry index, or 0 if it has none.
func (s *stored) entryTime() op.Timestamp { return s.ExpireAt - s.early }

// indexExpiry updates the expiry index for a version that replaces old. It returns by how much the
// entry precedes the new expiry time. The entry stays if it is in the second half of the new
// version's life.
func (w Writer) indexExpiry(n op.Name, old *stored, next *Record) (early op.Timestamp) {
	at := old.entryTime()
	if w.Version >= op.V3 && next.TS < at && at <= next.ExpireAt && next.ExpireAt-at <= at-next.TS {
		return next.ExpireAt - at
	}
	w.moveEntry(n, at, next.ExpireAt)
	return 0
}

// moveEntry moves a name's entry in the expiry index. A zero time means no entry.
func (w Writer) moveEntry(n op.Name, from, to op.Timestamp) {
	if from == to {
		return
	}
	if from > 0 {
		w.Batch.Delete(storage.AppendExpiry(nil, from, n))
	}
	if to > 0 {
		w.Batch.Set(storage.AppendExpiry(nil, to, n), []byte{recordFormat})
	}
}

// MoveExpiryEntry moves a name's entry to its expiry time if the entry is early and due at now. It
// creates no version. After ErrNoRoom it has written nothing.
func (w Writer) MoveExpiryEntry(n op.Name, now op.Timestamp) (moved bool, err error) {
	s, _, err := load(w.Batch, n)
	if err != nil || s.early == 0 || s.entryTime() > now {
		return false, err
	}
	if err := w.CheckRoom(len(s.Value) + rowBytes(n, 3)); err != nil {
		return false, err
	}
	w.moveEntry(n, s.entryTime(), s.ExpireAt)
	s.early = 0
	w.Batch.Set(storage.AppendCurrent(nil, n), s.encode())
	return true, nil
}

// ExpiryOf returns the expiry index entry that belongs to a raw key and value. The time is 0 if there
// is none.
func ExpiryOf(key, value []byte) (due op.Timestamp, n op.Name, err error) {
	if len(key) == 0 || key[0] != byte(storage.KindCurrent) {
		return 0, n, nil
	}
	n, s, err := decodeCurrent(key, value)
	if s.ExpireAt == 0 {
		return 0, op.Name{}, err
	}
	return s.entryTime(), n, err
}

// CurrentExpiry returns the expiry time of a name's current version, or 0. It ignores an intent.
func CurrentExpiry(r Reader, n op.Name) (op.Timestamp, error) {
	s, _, err := load(r, n)
	return s.ExpireAt, err
}
