package hashes

import (
	"encoding/binary"
	"errors"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// format is the first byte of an encoded hash. The length-prefixed name and value of each field
// follow. There is no count, so appending a field does not change earlier bytes. The bytes depend
// only on the operations, so they are the same on every replica. testdata/hash.golden pins them.
const format = 1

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
	if d.More() && d.Byte() != format {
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

// AppendField appends a field to an encoded hash, which may be empty and must not contain the
// field.
func AppendField(b, name, value []byte) []byte {
	if len(b) == 0 {
		b = append(b, format)
	}
	return codec.AppendBytes(codec.AppendBytes(b, name), value)
}

// textBytesMax is the maximum size of a length prefix.
const textBytesMax = binary.MaxVarintLen32

// names maps field names to indexes. It searches linearly up to fewNames and uses a map above.
type names struct {
	few  [][]byte
	many map[string]int
}

const fewNames = 8

func (s *names) find(name []byte) (at int, ok bool) {
	if s.many != nil {
		at, ok = s.many[string(name)]
		return at, ok
	}
	for i, n := range s.few {
		if string(n) == string(name) {
			return i, true
		}
	}
	return 0, false
}

// add returns the index of a name, and assigns the next one if the name is new.
func (s *names) add(name []byte) (at int, fresh bool) {
	if at, ok := s.find(name); ok {
		return at, false
	}
	at = len(s.few)
	s.few = append(s.few, name)
	if s.many == nil && len(s.few) > fewNames {
		s.many = make(map[string]int, 4*fewNames)
		for i, n := range s.few {
			s.many[string(n)] = i
		}
	}
	if s.many != nil {
		s.many[string(name)] = at
	}
	return at, true
}

// set returns a copy of an encoded hash with fields replaced or appended, and the number appended.
func set(old []byte, fields []op.Field) (next []byte, added int, err error) {
	var wanted names
	values := make([][]byte, 0, len(fields))
	size := len(old) + 1
	for i := range fields {
		size += len(fields[i].Name) + len(fields[i].Value) + 2*textBytesMax
		if at, fresh := wanted.add(fields[i].Name); !fresh {
			values[at] = fields[i].Value
		} else {
			values = append(values, fields[i].Value)
		}
	}
	next = make([]byte, 0, size)
	done := make([]bool, len(values))
	r := Read(old)
	for name, value, ok := r.Next(); ok; name, value, ok = r.Next() {
		if at, is := wanted.find(name); is {
			value, done[at] = values[at], true
		}
		next = AppendField(next, name, value)
	}
	for i, name := range wanted.few {
		if !done[i] {
			next = AppendField(next, name, values[i])
			added++
		}
	}
	return next, added, r.Err()
}

// remove returns a copy of an encoded hash without the given fields, and the number removed. The
// copy is empty if no field remains.
func remove(old []byte, fields [][]byte) (next []byte, removed int, err error) {
	var gone names
	for _, f := range fields {
		gone.add(f)
	}
	r := Read(old)
	next = make([]byte, 0, len(old))
	for name, value, ok := r.Next(); ok; name, value, ok = r.Next() {
		if _, is := gone.find(name); is {
			removed++
			continue
		}
		next = AppendField(next, name, value)
	}
	return next, removed, r.Err()
}

// find returns the value of a field.
func find(b, field []byte) (value []byte, found bool, err error) {
	r := Read(b)
	for name, v, ok := r.Next(); ok; name, v, ok = r.Next() {
		if string(name) == string(field) {
			return v, true, nil
		}
	}
	return nil, false, r.Err()
}

// pick returns copies of the values of fields, in order, and the number of fields in the hash.
// items is nil if the values exceed maxBytes together, which can happen because a field may be
// requested many times.
func pick(b []byte, fields [][]byte, maxBytes uint64) (items []op.Item, count int, err error) {
	var wanted names
	for _, f := range fields {
		wanted.add(f)
	}
	found := make([][]byte, len(wanted.few))
	r := Read(b)
	for name, value, ok := r.Next(); ok; name, value, ok = r.Next() {
		count++
		if at, is := wanted.find(name); is {
			found[at] = value[:len(value):len(value)]
		}
	}
	if r.Err() != nil || len(fields) == 0 {
		return nil, count, r.Err()
	}
	items = make([]op.Item, len(fields))
	size := uint64(0)
	for i, f := range fields {
		at, _ := wanted.find(f)
		if size += uint64(len(found[at])); size > maxBytes {
			return nil, count, nil
		}
		items[i] = op.Item{Value: append([]byte(nil), found[at]...), Deleted: found[at] == nil}
	}
	return items, count, nil
}
