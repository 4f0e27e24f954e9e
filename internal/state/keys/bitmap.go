package keys

import (
	"bytes"
	"math"
	"math/bits"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// BitField reads and writes fields of a bitmap. It creates no revision if the string stays the same.
func BitField(v mvcc.View, o *op.BitField) (op.Result, error) {
	return modify(v, o.Key, func(old []byte, found bool) ([]byte, bool, op.Result) {
		size := uint64(len(old))
		for _, a := range o.Accesses {
			if a.Action == op.BitGet {
				continue
			}
			end := a.Offset/8 + (a.Offset%8+uint64(a.Width)+7)/8
			if end > max(o.MaxBytes, uint64(len(old))) {
				return refuse(op.TooLarge)
			}
			size = max(size, end)
		}
		next := make(bitmap, size)
		copy(next, old)
		values := make([]op.BitValue, len(o.Accesses))
		for i, a := range o.Accesses {
			values[i] = next.access(a)
		}
		return next, !bytes.Equal(next, old), op.Result{Found: found, Value: op.EncodeBitValues(values)}
	})
}

// readBitmap passes the string under a key to rule. A missing key is an empty bitmap.
func readBitmap(v mvcc.View, key []byte, rule func(bitmap) op.Result) (op.Result, error) {
	cur, found, err := v.Get(op.Key(key))
	switch {
	case err != nil:
		return op.Result{}, err
	case !found:
		return rule(nil), nil
	case cur.Type != op.TypeString:
		return op.Result{Status: op.WrongType}, nil
	}
	res := rule(cur.Value)
	res.Found = true
	return res, nil
}

// BitFieldRead reads fields of a bitmap.
func BitFieldRead(v mvcc.View, o *op.BitFieldRead) (op.Result, error) {
	return readBitmap(v, o.Key, func(b bitmap) op.Result {
		values := make([]op.BitValue, len(o.Accesses))
		for i, a := range o.Accesses {
			values[i].Value = b.get(a)
		}
		return op.Result{Value: op.EncodeBitValues(values)}
	})
}

// BitCount counts the bits of a range that are 1.
func BitCount(v mvcc.View, o *op.BitCount) (op.Result, error) {
	return readBitmap(v, o.Key, func(b bitmap) op.Result {
		if r := o.Range; r.End < r.Start && r.Start < 0 { // Clamping could make this range non-empty.
			return op.Result{}
		}
		s, n := b.span(o.Range), 0
		for i := s.from / 8; s.from < s.to && i*8 < s.to; i++ {
			n += bits.OnesCount8(b[i] & s.mask(i))
		}
		return op.Result{Int: int64(n)}
	})
}

// BitPos finds the first bit of a range that has a value.
func BitPos(v mvcc.View, o *op.BitPos) (op.Result, error) {
	return readBitmap(v, o.Key, func(b bitmap) op.Result {
		s := b.span(o.Range)
		if s.from >= s.to {
			return op.Result{Int: -1}
		}
		invert := byte(0xff)
		if o.One {
			invert = 0
		}
		for i := s.from / 8; i*8 < s.to; i++ {
			if matches := (b[i] ^ invert) & s.mask(i); matches != 0 {
				return op.Result{Int: i*8 + int64(bits.LeadingZeros8(matches))}
			}
		}
		if o.Padded && !o.One {
			return op.Result{Int: s.to}
		}
		return op.Result{Int: -1}
	})
}

type bitmap []byte

// bitSpan is the range of bits [from, to). It is empty unless from < to.
type bitSpan struct{ from, to int64 }

// span clamps r to the bitmap. As in Redis, an index before the start means the first byte or bit.
func (b bitmap) span(r op.BitRange) bitSpan {
	length, unit := int64(len(b)), int64(8)
	if r.InBits {
		length, unit = length*8, 1
	}
	index := func(i int64) int64 {
		if i < 0 {
			i += length
		}
		return max(i, 0)
	}
	return bitSpan{min(index(r.Start), length) * unit, (min(index(r.End), length-1) + 1) * unit}
}

// mask returns the bits of the i-th byte that lie within the span.
func (s bitSpan) mask(i int64) byte {
	before, after := max(s.from-i*8, 0), max((i+1)*8-s.to, 0)
	return byte(0xff) >> before & (byte(0xff) << after)
}

// get returns the value of a field.
func (b bitmap) get(a op.BitAccess) int64 {
	var raw uint64
	for i := range uint64(a.Width) {
		raw <<= 1
		if at := a.Offset + i; at/8 < uint64(len(b)) {
			raw |= uint64(b[at/8] >> (7 - at%8) & 1)
		}
	}
	return truncate(a, int64(raw))
}

// set stores the low bits of value in a field, which must lie within the bitmap.
func (b bitmap) set(a op.BitAccess, value int64) {
	for i := range uint64(a.Width) {
		at, bit := a.Offset+i, byte(value>>(uint64(a.Width)-1-i)&1)
		b[at/8] &^= 1 << (7 - at%8)
		b[at/8] |= bit << (7 - at%8)
	}
}

func (b bitmap) access(a op.BitAccess) op.BitValue {
	old := b.get(a)
	if a.Action == op.BitGet {
		return op.BitValue{Value: old}
	}
	next, ok := nextField(a, old)
	if !ok {
		return op.BitValue{Failed: true}
	}
	b.set(a, next)
	if a.Action == op.BitSet {
		return op.BitValue{Value: old}
	}
	return op.BitValue{Value: next}
}

// nextField returns the value that a write gives to a field. ok is false if the write fails.
func nextField(a op.BitAccess, old int64) (next int64, ok bool) {
	least, most := int64(0), int64(math.MaxInt64)>>(63-min(a.Width, 63))
	if a.Signed {
		most = math.MaxInt64 >> (64 - min(a.Width, 64))
		least = -most - 1
	}
	var above, below bool
	if a.Action == op.BitSet {
		next = a.Operand
		above = next > most || !a.Signed && next < 0 // An unsigned field takes the operand as unsigned.
		below = next < least
	} else {
		next = old + a.Operand
		above = a.Operand > 0 && (next < old || next > most)
		below = a.Operand < 0 && (next > old || next < least)
	}
	switch {
	case !above && !below:
		return next, true
	case a.Overflow == op.OverflowWrap:
		return truncate(a, next), true
	case a.Overflow == op.OverflowFail:
		return 0, false
	case above:
		return most, true
	}
	return least, true
}

// truncate returns the value that the low bits of raw have in a field.
func truncate(a op.BitAccess, raw int64) int64 {
	unused := 64 - min(a.Width, 64)
	if a.Signed {
		return raw << unused >> unused
	}
	return int64(uint64(raw) << unused >> unused)
}
