package codec

import (
	"encoding/binary"
	"math"
)

// Wire visits the fields of a value and either encodes or decodes them. One list of fields serves
// both directions, so the two cannot drift apart. Decoded byte slices alias the input.
//
// Encoding never writes to the value, because an abandoned request may still read it.
type Wire struct {
	Decoding bool
	In       Decoder // the input, when decoding
	Out      []byte  // the output, when encoding
	// Depth is for the visitor of a recursive type, which must limit its nesting.
	Depth int
}

// Decoding returns a Wire that decodes b.
func Decoding(b []byte) Wire { return Wire{Decoding: true, In: Decoder{rest: b}} }

// Require marks the input as malformed unless valid is set. It has no effect when encoding.
func (w *Wire) Require(valid bool) {
	if w.Decoding && !valid {
		w.In.Fail()
	}
}

// Byte visits one byte.
func (w *Wire) Byte(p *byte) {
	if w.Decoding {
		*p = w.In.Byte()
	} else {
		w.Out = append(w.Out, *p)
	}
}

// Bool visits a byte that is 0 or 1.
func (w *Wire) Bool(p *bool) {
	if w.Decoding {
		*p = w.In.Bool()
	} else {
		w.Out = AppendBool(w.Out, *p)
	}
}

// Int visits a signed varint.
func (w *Wire) Int(p *int64) {
	if w.Decoding {
		*p = w.In.Int()
	} else {
		w.Out = binary.AppendVarint(w.Out, *p)
	}
}

// Bytes visits a length-prefixed byte string.
func (w *Wire) Bytes(p *[]byte) {
	if w.Decoding {
		*p = w.In.Bytes()
	} else {
		w.Out = AppendBytes(w.Out, *p)
	}
}

// Text is Bytes for a string.
func (w *Wire) Text(p *string) {
	if w.Decoding {
		*p = w.In.Text()
	} else {
		w.Out = AppendBytes(w.Out, *p)
	}
}

// Rest visits bytes that have no length prefix and extend to the end of the input.
func (w *Wire) Rest(p *[]byte) {
	if w.Decoding {
		*p = w.In.Take(len(w.In.rest))
	} else {
		w.Out = append(w.Out, *p...)
	}
}

type integer interface {
	~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int | ~int64
}

// Uint visits a uvarint, which must fit into T.
func Uint[T integer](w *Wire, p *T) { UintMax(w, p, math.MaxUint64) }

// UintMax is Uint for a number that must not exceed limit.
func UintMax[T integer](w *Wire, p *T, limit uint64) {
	if !w.Decoding {
		w.Out = binary.AppendUvarint(w.Out, uint64(*p))
		return
	}
	n := w.In.UintMax(limit)
	*p = T(n)
	w.Require(uint64(*p) == n)
}

// listChunk is the largest capacity that is allocated for a list before its elements are decoded.
const listChunk = 64

// List visits a length-prefixed list. When decoding, it does not trust the length: memory grows
// with the elements that are present, so it is bounded by the input.
func List[S ~[]T, T any](w *Wire, p *S, each func(*T)) {
	if !w.Decoding {
		w.Out = binary.AppendUvarint(w.Out, uint64(len(*p)))
		for i := range *p {
			each(&(*p)[i])
		}
		return
	}
	n := w.In.Len()
	if n > 0 {
		*p = make(S, 0, min(n, listChunk))
	}
	for i := 0; i < n && !w.In.bad; i++ {
		var zero T
		*p = append(*p, zero)
		each(&(*p)[i])
	}
}

// Optional visits a Bool that tells whether a pointer is set, and then its value.
func Optional[T any](w *Wire, p **T) {
	set := *p != nil
	w.Bool(&set)
	if !set {
		return
	}
	if w.Decoding {
		*p = new(T)
	}
	w.Value(*p)
}
