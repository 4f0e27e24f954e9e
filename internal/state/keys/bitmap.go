package keys

import (
	"encoding/binary"
	"math"
	"math/bits"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// BitField reads and writes fields of a bitmap. It creates no revision if no access changes the string.
func BitField(v mvcc.View, o *op.BitField) (op.Result, error) {
	return modify(v, o.Key, func(cur mvcc.Record, found bool) ([]byte, bool, op.Result) {
		size := uint64(len(cur.Value))
		for _, a := range o.Accesses {
			if a.Action == op.BitGet {
				continue
			}
			end := a.Offset/8 + (a.Offset%8+uint64(a.Width)+7)/8
			if end > max(o.MaxBytes, uint64(len(cur.Value))) {
				return refuse(op.TooLarge)
			}
			size = max(size, end)
		}
		b, changed := bitmap(cur.Value), int(size) > len(cur.Value)
		if changed {
			b = editable(cur, int(size))
		}
		values := make([]op.BitValue, len(o.Accesses))
		for i, a := range o.Accesses {
			old := b.get(a)
			var next int64
			next, values[i] = access(a, old)
			if next == old {
				continue
			}
			if !changed {
				b, changed = editable(cur, 0), true
			}
			b.set(a, next)
		}
		return b, changed, op.Result{Found: found, Value: op.EncodeBitValues(values)}
	})
}

// readBitmap passes the string under a key to rule. A missing key is an empty bitmap.
func readBitmap(get func(op.Name) (mvcc.Record, bool, error), key []byte, rule func(bitmap) op.Result) (op.Result, error) {
	cur, found, err := get(op.Key(key))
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
	get, skipped := v.Get, uint64(0)
	if at, ok := v.(*mvcc.At); ok {
		first, last := uint64(math.MaxUint64), uint64(0)
		for _, a := range o.Accesses {
			first, last = min(first, a.Offset/8), max(last, (a.Offset+uint64(a.Width)-1)/8)
		}
		get = func(n op.Name) (cur mvcc.Record, found bool, err error) {
			cur, skipped, found, err = at.GetPart(n, func(int) (uint64, uint64) { return first, last })
			return cur, found, err
		}
	}
	return readBitmap(get, o.Key, func(b bitmap) op.Result {
		values := make([]op.BitValue, len(o.Accesses))
		for i, a := range o.Accesses {
			a.Offset -= 8 * skipped
			values[i].Value = b.get(a)
		}
		return op.Result{Value: op.EncodeBitValues(values)}
	})
}

// BitCount counts the bits of a range that are 1.
func BitCount(v mvcc.View, o *op.BitCount) (op.Result, error) {
	return readBitmap(v.Get, o.Key, func(b bitmap) op.Result {
		if r := o.Range; r.End < r.Start && r.Start < 0 { // Clamping could make this range non-empty.
			return op.Result{}
		}
		return op.Result{Int: int64(b.count(b.span(o.Range)))}
	})
}

// BitPos finds the first bit of a range that has a value.
func BitPos(v mvcc.View, o *op.BitPos) (op.Result, error) {
	return readBitmap(v.Get, o.Key, func(b bitmap) op.Result {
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

// count returns the number of bits within a span that are 1.
func (b bitmap) count(s bitSpan) (n int) {
	for i := s.from / 8; s.from < s.to && i*8 < s.to; {
		if i*8 >= s.from && i*8+64 <= s.to {
			n += bits.OnesCount64(binary.LittleEndian.Uint64(b[i:]))
			i += 8
			continue
		}
		n += bits.OnesCount8(b[i] & s.mask(i))
		i++
	}
	return n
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

// access returns the new value of a field, and the result of the access.
func access(a op.BitAccess, old int64) (next int64, result op.BitValue) {
	if a.Action == op.BitGet {
		return old, op.BitValue{Value: old}
	}
	next, ok := nextField(a, old)
	switch {
	case !ok:
		return old, op.BitValue{Failed: true}
	case a.Action == op.BitSet:
		return next, op.BitValue{Value: old}
	}
	return next, op.BitValue{Value: next}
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
