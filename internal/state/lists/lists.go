// Package lists encodes lists, each as one MVCC value. The state machine has no list operations:
// list commands read and rewrite the value in a transaction.
//
// The encoding is a format byte followed by the length-prefixed items from head to tail. A list has
// at least one item; removing the last one deletes the key.
package lists

import (
	"encoding/binary"
	"errors"

	"kahuna/internal/base/codec"
)

const format = 1

// ErrDamaged is returned for a stored list that cannot be decoded. It is fatal and never a result.
var ErrDamaged = errors.New("stored list is corrupt")

// Items decodes a list. An empty b has no items. The items alias b.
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

// Encode returns the encoding of a list.
func Encode(items [][]byte) []byte {
	b := make([]byte, 0, Bytes(items))
	b = append(b, format)
	for _, item := range items {
		b = codec.AppendBytes(b, item)
	}
	return b
}

// Bytes returns an upper bound for the encoded size of a list.
func Bytes(items [][]byte) int {
	n := 1
	for _, item := range items {
		n += binary.MaxVarintLen32 + len(item)
	}
	return n
}
