package hashes

import (
	"errors"

	"kahuna/internal/base/codec"
	"kahuna/internal/state/collection"
)

// An encoded hash is in the flat encoding of package collection. It has no count, so appending a field
// does not change earlier bytes. testdata/hash.golden pins it.

// ErrDamaged is returned for a stored hash that cannot be decoded. It is fatal and never a result.
var ErrDamaged = errors.New("stored hash is corrupt")

// Reader iterates over the fields of an encoded hash.
type Reader struct {
	d codec.Decoder
}

// Read returns a Reader for an encoded hash. An empty b is a hash without fields. The fields alias
// b.
func Read(b []byte) Reader {
	d := codec.NewDecoder(b)
	if d.More() && d.Byte() != collection.FlatFormat {
		d.Fail()
	}
	return Reader{*d}
}

// Next returns the next field. ok is false at the end or if the rest is corrupt; see Err.
func (r *Reader) Next() (name, value []byte, ok bool) {
	if !r.d.More() {
		return nil, nil, false
	}
	name, value = r.text(), r.text()
	return name, value, !r.d.Bad()
}

// Err returns ErrDamaged if the hash is corrupt.
func (r *Reader) Err() error {
	if r.d.Bad() {
		return ErrDamaged
	}
	return nil
}

// text reads a byte string. An empty one is not nil, because nil means a missing field to callers.
func (r *Reader) text() []byte {
	if t := r.d.Bytes(); t != nil {
		return t
	}
	return []byte{}
}

// Count returns the number of fields in an encoded hash.
func Count(b []byte) (n int, err error) {
	r := Read(b)
	for _, _, ok := r.Next(); ok; _, _, ok = r.Next() {
		n++
	}
	return n, r.Err()
}
