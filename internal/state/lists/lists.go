// Package lists is the stored form of lists: one value of mvcc, of a type of its own. What changes a list reads it and writes it anew in a
// transaction; the state machine knows nothing of it.
//
// The form is a format byte, and the length and the bytes of each item, from the head to the tail. A list has at least one item: with the
// last one the key is deleted.
package lists

import (
	"encoding/binary"
	"errors"
)

const format = 1

// ErrDamaged says that the stored form of a list can't be read. It is a fault of the store, never an answer.
var ErrDamaged = errors.New("lists: a stored list is damaged")

// Items are the items of a stored list; none for nothing at all. They point into b.
func Items(b []byte) (items [][]byte, err error) {
	if len(b) == 0 {
		return nil, nil
	}
	if b[0] != format {
		return nil, ErrDamaged
	}
	for b = b[1:]; len(b) > 0; {
		n, used := binary.Uvarint(b)
		if used <= 0 || n > uint64(len(b)-used) {
			return nil, ErrDamaged
		}
		end := used + int(n)
		items, b = append(items, b[used:end:end]), b[end:]
	}
	return items, nil
}

// Encode is the stored form of items.
func Encode(items [][]byte) []byte {
	b := make([]byte, 0, Bytes(items))
	b = append(b, format)
	for _, item := range items {
		b = binary.AppendUvarint(b, uint64(len(item)))
		b = append(b, item...)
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
