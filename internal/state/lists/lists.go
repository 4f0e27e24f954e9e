// Package lists is the stored form of lists: one value of mvcc, of a type of its own. What changes a list reads it and writes it anew in a
// transaction; the state machine knows nothing of it.
//
// The form is a format byte, and the length and the bytes of each item, from the head to the tail. A list has at least one item: with the
// last one the key is deleted.
package lists

import (
	"encoding/binary"
	"errors"

	"kahuna/internal/base/codec"
)

const format = 1

// ErrDamaged says that the stored form of a list can't be read. It is a fault of the store, never an answer.
var ErrDamaged = errors.New("stored list is corrupt")

// Items are the items of a stored list; none for nothing at all. They point into b.
func Items(b []byte) (items [][]byte, err error) {
	if len(b) == 0 {
		return nil, nil
	}
	d := codec.NewDecoder(b[1:])
	for d.More() {
		item := d.Bytes()
		if item == nil {
			item = []byte{} // callers take nil for a missing item
		}
		items = append(items, item)
	}
	if b[0] != format || d.Bad() {
		return nil, ErrDamaged
	}
	return items, nil
}

// Encode is the stored form of items.
func Encode(items [][]byte) []byte {
	b := make([]byte, 0, Bytes(items))
	b = append(b, format)
	for _, item := range items {
		b = codec.AppendBytes(b, item)
	}
	return b
}

// Bytes is at least the length of the stored form.
func Bytes(items [][]byte) int {
	n := 1
	for _, item := range items {
		n += binary.MaxVarintLen32 + len(item)
	}
	return n
}
