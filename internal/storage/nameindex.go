package storage

import (
	"bytes"

	"kahuna/internal/op"
)

// The name index. Records are ordered by slot, so a page in name order would have to visit every
// slot. The index (KindName) holds the same names in name order. It belongs to the node, not to a
// partition: readers skip names outside the ranges they serve, so a split does not change it.
//
// Invariant: a name of an indexed space is in the index if and only if it has a KindCurrent record.
// That record is created by the name's first version or intent. It is removed when GC collects the
// tombstone or when that intent resolves to nothing. The batch that creates or removes the record
// also updates the index. Replacing a version does not touch the index.

// nameFormat is the value of an index entry.
const nameFormat = 1

// AddName adds a name to the name index.
func AddName(b interface{ Set(key, value []byte) }, n op.Name) {
	b.Set(AppendName(nil, n), []byte{nameFormat})
}

// NameIndexed reports whether a space is in the name index. Only keys are read in name order.
func NameIndexed(sp op.Space) bool { return sp == op.SpaceKey }

// AppendName appends the key of a name's entry in the name index.
func AppendName(dst []byte, n op.Name) []byte {
	return appendEscaped(append(dst, byte(KindName), byte(n.Space)), n.Key)
}

// appendNameOf appends the key of a current record's entry in the name index, which is that of the record without the slot.
// It appends nothing for other keys.
func appendNameOf(dst, key []byte) []byte {
	if len(key) <= 4 || Kind(key[0]) != KindCurrent || !NameIndexed(op.Space(key[1])) {
		return dst
	}
	return append(append(dst, byte(KindName), key[1]), key[4:]...)
}

// ParseName decodes a KindName key. The result may alias the key.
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

// NameBounds returns the range of the name index that holds the names in [start, end) with the
// prefix. An empty end means no upper bound.
func NameBounds(sp op.Space, prefix, start, end []byte) (lo, hi []byte) {
	head := []byte{byte(KindName), byte(sp)}
	within := appendEscaped(bytes.Clone(head), prefix)
	within = within[:len(within)-2] // without the terminator, it is a prefix of exactly the matching names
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
