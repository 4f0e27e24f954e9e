package op

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"

	"kahuna/internal/base/codec"
)

// ErrMalformed is returned for bytes that are not a valid encoding.
var ErrMalformed = codec.ErrMalformed

// maxNesting limits how deeply a Multi may contain another. Nothing needs more than one level.
const maxNesting = 2

// wire visits the fields of a value and either encodes or decodes them. One list of fields serves
// both directions, so the two cannot drift apart. Decoded slices alias the input.
//
// Encoding never writes to the value, because an operation may be resent while an abandoned request
// still reads it.
type wire struct {
	scalars
	nested int
	// probing makes option record in needs the version that the fields require.
	probing bool
	needs   ClusterVersion
}

func encoding(dst []byte) wire { return wire{scalars: scalars{b: dst}} }

func decoding(b []byte) wire { return wire{scalars: scalars{d: *codec.NewDecoder(b), dec: true}} }

// wires recycles the state of Append and Decode, which escapes to the heap through Op.wire.
var wires = sync.Pool{New: func() any { return new(wire) }}

func (w *wire) release() {
	*w = wire{}
	wires.Put(w)
}

func (w *wire) time(p *Timestamp) { w.uint((*uint64)(p)) }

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

func (w *wire) seen(p *ReadVersion) {
	w.name(&p.Name)
	w.time(&p.TS)
	w.bool(&p.Live)
}

// listStep is the largest capacity that is allocated for a list before its elements are decoded.
const listStep = 64

// list visits a slice. When decoding, it does not trust the length: memory grows with the elements
// that are actually present, so it is bounded by the input.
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
		var zero T
		all = append(all, zero)
		each(&all[len(all)-1])
		if w.d.Bad() {
			return
		}
	}
	*p = all
}

func optional[T any](w *wire, p **T, each func(*T)) {
	has := *p != nil
	w.bool(&has)
	if !has || w.d.Bad() {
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

// enter descends one nesting level. Encoding too deeply panics, because an entry that cannot be
// decoded would stop every replica.
func (w *wire) enter() bool {
	w.nested++
	if w.nested <= maxNesting {
		return true
	}
	if !w.dec {
		panic("op: Multi is nested too deeply")
	}
	w.d.Fail()
	return false
}

func (w *wire) op(p *Op) {
	k, extended := w.kind(*p)
	if w.d.Bad() {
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
	if extended {
		w.options(*p)
	}
}

// kind visits the kind of o, and reports whether optional fields follow the others.
func (w *wire) kind(o Op) (k Kind, extended bool) {
	if !w.dec {
		k, extended = o.Kind(), optionsVersion(o) > V1
		if extended {
			w.b = append(w.b, kindExtended)
		}
		w.b = append(w.b, byte(k))
		return k, extended
	}
	k = Kind(w.d.Byte())
	if k != kindExtended {
		return k, false
	}
	return Kind(w.d.Byte()), true
}

// Append appends the encoding of o. It panics if o is nested more deeply than Decode accepts.
func Append(dst []byte, o Op) []byte {
	w := wires.Get().(*wire)
	defer w.release()
	w.b = dst
	w.op(&o)
	return w.b
}

// Decode decodes one operation from the front of b and returns the remaining bytes. The operation
// aliases b.
func Decode(b []byte) (Op, []byte, error) {
	w := wires.Get().(*wire)
	defer w.release()
	*w = decoding(b)
	var o Op
	w.op(&o)
	if w.d.Bad() {
		return nil, nil, ErrMalformed
	}
	return o, w.d.Rest(), nil
}

// AppendResult appends the encoding of r.
func AppendResult(dst []byte, r *Result) []byte {
	w := encoding(dst)
	if len(r.Items) > 0 {
		w.b = slices.Grow(dst, itemsBytes(r.Items)) // avoids copying a scan page several times
	}
	r.wire(&w)
	return w.b
}

// itemsBytes estimates the encoded size of items, usually from above.
func itemsBytes(items []Item) (n int) {
	for i := range items {
		n += len(items[i].Key) + len(items[i].Value) + itemHeadBytes
	}
	return n
}

// itemHeadBytes is the typical size of an item's lengths, revision, timestamps and flags.
const itemHeadBytes = 20

// DecodeResult decodes one result from the front of b and returns the remaining bytes.
func DecodeResult(b []byte) (r Result, rest []byte, err error) {
	w := decoding(b)
	r.wire(&w)
	if w.d.Bad() {
		return Result{}, nil, ErrMalformed
	}
	return r, w.d.Rest(), nil
}
