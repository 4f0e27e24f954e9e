package op

import (
	"encoding/binary"
	"math"
	"slices"

	"kahuna/internal/base/codec"
)

// ErrMalformed says that bytes are not the binary form of what was expected.
var ErrMalformed = codec.ErrMalformed

// maxNesting bounds Multi inside Multi; there is no reason for more than one level.
const maxNesting = 2

// wire walks over the fields of an operation, either appending them to b or taking them from it. One description of the
// fields serves both directions, so they can't drift apart. Appending only reads: an operation may be sent again while a request
// that was given up still holds it. Integers are varints, byte strings carry their length; what is
// decoded points into the input.
type wire struct {
	b      []byte
	dec    bool
	d      codec.Decoder
	nested int
}

func decoding(b []byte) wire { return wire{d: *codec.NewDecoder(b), dec: true} }

func (w *wire) byte(p *byte) {
	if w.dec {
		*p = w.d.Byte()
	} else {
		w.b = append(w.b, *p)
	}
}

func (w *wire) bool(p *bool) {
	if w.dec {
		*p = w.d.Bool()
	} else {
		w.b = codec.AppendBool(w.b, *p)
	}
}

func (w *wire) uint(p *uint64) {
	if w.dec {
		*p = w.d.Uint()
	} else {
		w.b = binary.AppendUvarint(w.b, *p)
	}
}

func (w *wire) uint32(p *uint32) {
	if w.dec {
		*p = w.d.Uint32()
	} else {
		w.b = binary.AppendUvarint(w.b, uint64(*p))
	}
}

func (w *wire) time(p *Timestamp) { w.uint((*uint64)(p)) }

func (w *wire) int(p *int64) {
	if w.dec {
		*p = w.d.Int()
	} else {
		w.b = binary.AppendVarint(w.b, *p)
	}
}

func (w *wire) float(p *float64) {
	if w.dec {
		*p = math.Float64frombits(w.d.Uint())
	} else {
		w.b = binary.AppendUvarint(w.b, math.Float64bits(*p))
	}
}

func (w *wire) bytes(p *[]byte) {
	if w.dec {
		*p = w.d.Bytes()
	} else {
		w.b = codec.AppendBytes(w.b, *p)
	}
}

func (w *wire) name(p *Name) {
	w.byte((*byte)(&p.Space))
	w.bytes(&p.Key)
	w.bytes(&p.Sub)
}

func (w *wire) position(p *Position) {
	if w.dec {
		*p = ReadPosition(&w.d)
	} else {
		w.b = AppendPosition(w.b, *p)
	}
}

// AppendPosition appends the encoding of p.
func AppendPosition(dst []byte, p Position) []byte {
	return codec.AppendBytes(binary.AppendUvarint(dst, uint64(p.Slot)), p.Name)
}

// ReadPosition decodes what AppendPosition appended. The name aliases the decoder's input.
func ReadPosition(d *codec.Decoder) Position {
	return Position{Slot: uint16(d.UintMax(math.MaxUint16)), Name: d.Bytes()}
}

func (w *wire) expiry(p *Expiry) {
	w.byte((*byte)(&p.Mode))
	w.int(&p.Milli)
}

func (w *wire) seen(p *Seen) {
	w.name(&p.Name)
	w.time(&p.TS)
	w.bool(&p.Live)
}

// listStep is how many elements of a list get memory before any of them was seen.
const listStep = 64

// list walks over a slice. A length is not believed: every element takes at least one byte, and memory grows with the elements
// that are there, so it stays bounded by the input.
func list[T any](w *wire, p *[]T, each func(*T)) {
	if w.dec {
		takeList(w, p, each)
		return
	}
	w.b = binary.AppendUvarint(w.b, uint64(len(*p)))
	for i := range *p {
		each(&(*p)[i])
	}
}

func takeList[T any](w *wire, p *[]T, each func(*T)) {
	*p = nil
	n := w.d.Len()
	if n == 0 {
		return
	}
	all := make([]T, 0, min(n, listStep))
	for range n {
		var v T
		if each(&v); w.d.Bad() {
			return
		}
		all = append(all, v)
	}
	*p = all
}

func optional[T any](w *wire, p **T, each func(*T)) {
	has := *p != nil
	if w.bool(&has); !has || w.d.Bad() {
		if w.dec {
			*p = nil
		}
		return
	}
	if w.dec {
		*p = new(T)
	}
	each(*p)
}

func (w *wire) ops(p *[]Op) {
	if !w.enter() {
		return
	}
	list(w, p, w.op)
	w.nested--
}

// enter goes one level down. To write what can't be read again would stop every replica, so that is the caller's fault.
func (w *wire) enter() bool {
	if w.nested++; w.nested <= maxNesting {
		return true
	}
	if !w.dec {
		panic("op: nested too deep")
	}
	w.d.Fail()
	return false
}

func (w *wire) op(p *Op) {
	var k Kind
	if !w.dec {
		k = (*p).Kind()
	}
	if w.byte((*byte)(&k)); w.d.Bad() {
		return
	}
	if w.dec {
		if table[k].new == nil {
			w.d.Fail()
			return
		}
		*p = table[k].new()
	}
	(*p).wire(w)
}

// Append appends the binary form of an operation. One that is nested deeper than Decode takes panics.
func Append(dst []byte, o Op) []byte {
	w := wire{b: dst}
	w.op(&o)
	return w.b
}

// Decode takes one operation off the front of b and returns the rest. What it returns points into b.
func Decode(b []byte) (Op, []byte, error) {
	w := decoding(b)
	var o Op
	if w.op(&o); w.d.Bad() {
		return nil, nil, ErrMalformed
	}
	return o, w.d.Rest(), nil
}

// AppendResult and DecodeResult do the same for results.
func AppendResult(dst []byte, r *Result) []byte {
	w := wire{b: dst}
	if len(r.Items) > 0 {
		w.b = slices.Grow(dst, itemsBytes(r.Items)) // else a page of a scan is copied several times
	}
	r.wire(&w)
	return w.b
}

// itemsBytes is about what items take, and seldom less.
func itemsBytes(items []Item) (n int) {
	for i := range items {
		n += len(items[i].Key) + len(items[i].Value) + itemHeadBytes
	}
	return n
}

// itemHeadBytes is what an item mostly takes beside its key and its value: their lengths, a revision, a timestamp and flags.
const itemHeadBytes = 20

// DecodeResult takes one result off the front of b.
func DecodeResult(b []byte) (r Result, rest []byte, err error) {
	w := decoding(b)
	if r.wire(&w); w.d.Bad() {
		return Result{}, nil, ErrMalformed
	}
	return r, w.d.Rest(), nil
}
