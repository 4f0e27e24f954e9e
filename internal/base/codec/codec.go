// Package codec encodes and decodes all binary formats, on disk and on the wire. Append and Decode
// derive a format from the declaration of a type. A Wire describes one that differs from the
// declaration, and a Decoder reads single fields. Integers are varints unless a name says Fixed, and
// byte strings are prefixed with their length as a uvarint.
package codec

import (
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"math/bits"
)

// ErrMalformed is returned for input that is truncated, has a value out of range or has trailing
// bytes.
var ErrMalformed = errors.New("malformed encoding")

// Decoder reads fields from the front of a byte slice. The first failure is sticky: every later
// read returns the zero value, so a caller can read all fields and check End once.
type Decoder struct {
	rest []byte
	bad  bool
}

// NewDecoder returns a decoder for b. The byte slices that it returns alias b.
func NewDecoder(b []byte) *Decoder { return &Decoder{rest: b} }

// Fail marks the input as malformed. Callers use it for their own validation.
func (d *Decoder) Fail() { d.bad, d.rest = true, nil }

// Bad reports whether a read has failed.
func (d *Decoder) Bad() bool { return d.bad }

// More reports whether unread bytes remain. It returns false after a failure.
func (d *Decoder) More() bool { return len(d.rest) > 0 }

// Rest returns the unread bytes without consuming them.
func (d *Decoder) Rest() []byte { return d.rest }

// End returns ErrMalformed if a read has failed or unread bytes remain.
func (d *Decoder) End() error {
	if d.bad || len(d.rest) > 0 {
		return ErrMalformed
	}
	return nil
}

// Take reads n raw bytes. It returns nil if n is 0 or the input is too short.
func (d *Decoder) Take(n int) []byte {
	if uint(n) > uint(len(d.rest)) {
		d.Fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// Byte reads one byte.
func (d *Decoder) Byte() byte {
	if len(d.rest) == 0 {
		d.Fail()
		return 0
	}
	b := d.rest[0]
	d.rest = d.rest[1:]
	return b
}

// Bool reads one byte, which must be 0 or 1.
func (d *Decoder) Bool() bool {
	b := d.Byte()
	if b > 1 {
		d.Fail()
	}
	return b == 1
}

// Uint reads a uvarint.
func (d *Decoder) Uint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// UintMax reads a uvarint, which must not exceed limit.
func (d *Decoder) UintMax(limit uint64) uint64 {
	v := d.Uint()
	if v > limit {
		d.Fail()
		return 0
	}
	return v
}

// Uint32 reads a uvarint, which must fit in 32 bits.
func (d *Decoder) Uint32() uint32 { return uint32(d.UintMax(math.MaxUint32)) }

// Int reads a signed varint.
func (d *Decoder) Int() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 {
		d.Fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// Fixed16 reads a 2-byte little-endian integer.
func (d *Decoder) Fixed16() uint16 {
	if b := d.Take(2); b != nil {
		return binary.LittleEndian.Uint16(b)
	}
	return 0
}

// Fixed32 reads a 4-byte little-endian integer.
func (d *Decoder) Fixed32() uint32 {
	if b := d.Take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

// Fixed64 reads an 8-byte little-endian integer.
func (d *Decoder) Fixed64() uint64 {
	if b := d.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// BigEndian32 reads a 4-byte big-endian integer.
func (d *Decoder) BigEndian32() uint32 { return bits.ReverseBytes32(d.Fixed32()) }

// BigEndian64 reads an 8-byte big-endian integer.
func (d *Decoder) BigEndian64() uint64 { return bits.ReverseBytes64(d.Fixed64()) }

// Len reads the length of a byte string, or of a list whose elements take at least one byte each.
// It fails if the length exceeds the remaining input, which bounds what the caller allocates.
func (d *Decoder) Len() int {
	n := d.Uint()
	if n > uint64(len(d.rest)) {
		d.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads a length-prefixed byte string. It returns nil for an empty one.
func (d *Decoder) Bytes() []byte { return d.Take(d.Len()) }

// Text reads a length-prefixed byte string and returns a copy of it.
func (d *Decoder) Text() string { return string(d.Bytes()) }

// List reads the length of a list and yields the index of each element, which the loop body must
// read. The iteration stops at the first failure.
func (d *Decoder) List() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range d.Len() {
			if d.bad || !yield(i) {
				return
			}
		}
	}
}

// AppendUint appends each value as a uvarint.
func AppendUint(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// AppendBool appends 1 for true and 0 for false.
func AppendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// AppendBytes appends v, prefixed with its length.
func AppendBytes[T ~string | ~[]byte](dst []byte, v T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(v))), v...)
}
