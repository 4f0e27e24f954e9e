package storage

import (
	"slices"
)

// listingBlockBytes is the size up to which the values of a Listing share one allocation.
const listingBlockBytes = 16 << 10

// Listing is a snapshot for one scan. The caller should get the records of keys in name order, and may get only those whose
// names are in the name index. The results are the snapshot's, but come from the copies if the store has them.
// A Listing is not safe for concurrent use.
type Listing struct {
	*Snapshot
	copies ascendingReader
	key    []byte // buffer for the key of a copy
	values []byte // the block that holds the latest values
	// pointReads and copyReads are added to those of Copies at the end.
	pointReads, copyReads uint64
}

// Listing starts a listing. The caller must call Done before it closes the snapshot.
func (v *Snapshot) Listing() *Listing {
	return &Listing{Snapshot: v, copies: ascendingReader{engine: v.s.engine, base: v.view.base}}
}

// Done ends the listing. Its values stay valid.
func (l *Listing) Done() {
	l.copies.close()
	l.s.Copies().pointReads.Add(l.pointReads)
	l.s.Copies().copyReads.Add(l.copyReads)
}

// CopyReads returns how many records have come from the copies so far.
func (l *Listing) CopyReads() uint64 { return l.copyReads }

// Get is Snapshot.Get.
func (l *Listing) Get(key []byte) (value []byte, ok bool, err error) {
	if l.ended != nil || !isCopied(key) {
		return l.Snapshot.Get(key)
	}
	if w := find(l.view.runs, key); w != nil {
		return l.s.bufferedValue(w)
	}
	if l.view.copied {
		l.key = appendCopy(l.key[:0], key)
		value, ok, err = l.copies.get(l.key)
		if err != nil {
			return nil, false, err
		}
		if ok {
			l.copyReads++
			return l.keep(value), true, nil
		}
	}
	l.pointReads++
	return l.s.getBase(l.view.base, key)
}

// keep returns a copy of a borrowed value.
func (l *Listing) keep(value []byte) []byte {
	if cap(l.values)-len(l.values) < len(value) {
		grown := min(4*(cap(l.values)+len(value)), listingBlockBytes)
		l.values = make([]byte, 0, max(len(value), grown))
	}
	start := len(l.values)
	l.values = append(l.values, value...)
	return slices.Clip(l.values[start:])
}
