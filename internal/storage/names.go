package storage

import (
	"bytes"

	"kahuna/internal/op"
)

// The list of names. What is stored of a name lies under its slot, so a page in the order of names would have to look at every
// slot. The list (KindName) has the same names in their own order. It is the node's and not a partition's: who reads it leaves
// out the names that lie in no range that it was asked for, so a split, which moves nothing, does not change it.
//
// The invariant: a name of a listed space is in the list exactly if it has a key of KindCurrent. That key comes with the first
// version of a name or the first intent on it, and goes when its deletion is collected or that intent leaves nothing; a batch
// that makes or deletes it makes or deletes its place in the list. A version that replaces another one does not touch the list.

// nameFormat is the value of a place in the list.
const nameFormat = 1

// AddName puts a name into the list.
func AddName(b interface{ Set(key, value []byte) }, n op.Name) {
	b.Set(AppendName(nil, n), []byte{nameFormat})
}

// Listed tells whether the names of a space are in the list: those that somebody reads in order.
func Listed(sp op.Space) bool { return sp == op.SpaceKey }

// AppendName appends the key of a name's place in the list.
func AppendName(dst []byte, n op.Name) []byte {
	return appendEscaped(append(dst, byte(KindName), byte(n.Space)), n.Key)
}

// ParseName is the name in a key of KindName; it may alias the key.
func ParseName(key []byte) (op.Name, error) {
	if len(key) < 2 || key[0] != byte(KindName) {
		return op.Name{}, ErrBadKey
	}
	name, rest, ok := cutEscaped(key[2:])
	if !ok || len(rest) > 0 {
		return op.Name{}, ErrBadKey
	}
	return op.Name{Space: op.Space(key[1]), Key: name}, nil
}

// NameOf is the key of the place in the list that belongs to a stored key: nil for one that has none.
func NameOf(key []byte) ([]byte, error) {
	if len(key) < 2 || key[0] != byte(KindCurrent) || !Listed(op.Space(key[1])) {
		return nil, nil
	}
	n, err := ParseCurrent(key)
	if err != nil {
		return nil, err
	}
	return AppendName(make([]byte, 0, len(key)), n), nil
}

// NameBounds are where the names of a space are in the list that begin with prefix, from start on and below end; an empty end is
// no bound.
func NameBounds(sp op.Space, prefix, start, end []byte) (lo, hi []byte) {
	head := []byte{byte(KindName), byte(sp)}
	within := appendEscaped(bytes.Clone(head), prefix)
	within = within[:len(within)-2] // without the terminator it is what all names with the prefix begin with, and no others
	lo, hi = within, PrefixEnd(nil, within)
	if bytes.Compare(start, prefix) > 0 {
		lo = appendEscaped(bytes.Clone(head), start)
	}
	if len(end) > 0 {
		if below := appendEscaped(head, end); bytes.Compare(below, hi) < 0 {
			hi = below
		}
	}
	return lo, hi
}
