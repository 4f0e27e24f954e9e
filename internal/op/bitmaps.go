package op

import "kahuna/internal/base/codec"

const (
	KindBitField     Kind = 250
	KindBitFieldRead Kind = 251
	KindBitCount     Kind = 252
	KindBitPos       Kind = 253
)

func init() {
	register[BitField](Info{Flags: InPlace | Substring, Event: "setbit", Class: '$'})
	register[BitFieldRead](Info{Flags: PointRead | ReplicaRead | Substring})
	register[BitCount](Info{Flags: PointRead | ReplicaRead | Substring})
	register[BitPos](Info{Flags: PointRead | ReplicaRead | Substring})
}

// The operations of this file treat a string as a bitmap. Bit 0 is the most significant bit of the
// first byte, and bits beyond the end are 0. Found reports that the key existed.

// BitAction is what a BitAccess does with its field.
type BitAction byte

const (
	BitGet  BitAction = 0
	BitSet  BitAction = 1 // returns the old value
	BitIncr BitAction = 2 // returns the new value
)

// BitOverflow says what happens to a value that does not fit into its field.
type BitOverflow byte

const (
	OverflowWrap     BitOverflow = 0
	OverflowSaturate BitOverflow = 1
	OverflowFail     BitOverflow = 2 // the field stays unchanged
)

// BitAccess reads or writes an integer field of a bitmap.
type BitAccess struct {
	Action   BitAction
	Overflow BitOverflow
	Signed   bool
	Width    byte   // in bits: 1 to 64 if Signed, and otherwise 1 to 63
	Offset   uint64 // in bits
	Operand  int64
}

// bitAccessBytes bounds the encoded size of a BitAccess.
const bitAccessBytes = 24

// BitField runs accesses in order. It first extends the string so that it holds every field that
// may be written. Result: Value holds the BitValues, and Done reports a change; or TooLarge.
type BitField struct {
	write
	Key      []byte
	Accesses []BitAccess
	MaxBytes uint64
}

func (*BitField) Kind() Kind     { return KindBitField }
func (o *BitField) Target() Name { return Key(o.Key) }
func (o *BitField) size() int    { return headBytes + len(o.Key) + len(o.Accesses)*bitAccessBytes }

// BitFieldRead reads fields, whatever their Action. Result: Value holds the BitValues.
type BitFieldRead struct {
	read
	Key      []byte
	Accesses []BitAccess
}

func (*BitFieldRead) Kind() Kind     { return KindBitFieldRead }
func (o *BitFieldRead) Target() Name { return Key(o.Key) }
func (o *BitFieldRead) size() int    { return headBytes + len(o.Key) + len(o.Accesses)*bitAccessBytes }

// BitValue is the result of a BitAccess.
type BitValue struct {
	Value  int64
	Failed bool // see OverflowFail
}

// EncodeBitValues returns the Value of a result.
func EncodeBitValues(all []BitValue) []byte { return codec.Append(nil, &all) }

// DecodeBitValues decodes what EncodeBitValues returned.
func DecodeBitValues(b []byte) ([]BitValue, error) { return codec.Decode[[]BitValue](b) }

// BitRange is an inclusive range of bytes or bits. A negative index counts from the end.
type BitRange struct {
	Start, End int64
	InBits     bool
}

// BitCount counts the bits of a range that are 1. Result: Int.
type BitCount struct {
	read
	Key   []byte
	Range BitRange
}

func (*BitCount) Kind() Kind     { return KindBitCount }
func (o *BitCount) Target() Name { return Key(o.Key) }
func (o *BitCount) size() int    { return headBytes + len(o.Key) }

// BitPos finds the first bit of a range that has a value. Result: if Found, Int is its offset or -1.
type BitPos struct {
	read
	Key   []byte
	Range BitRange
	One   bool // the value is 1
	// Padded makes the bit after the range count as 0, unless the range is empty.
	Padded bool
}

func (*BitPos) Kind() Kind     { return KindBitPos }
func (o *BitPos) Target() Name { return Key(o.Key) }
func (o *BitPos) size() int    { return headBytes + len(o.Key) }
