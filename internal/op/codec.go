package op

import (
	"encoding/binary"
	"math"

	"kahuna/internal/base/codec"
)

// ErrMalformed is returned for bytes that are not a valid encoding.
var ErrMalformed = codec.ErrMalformed

// The encoding of any other type is its fields, in the order of their declaration.
func init() {
	codec.Register(visitOp)
	codec.Register(visitMulti)
	codec.Register(visitSet)
	codec.Register(visitLockAcquire)
	codec.Register(visitLockRenew)
	codec.Register(visitLockImport)
	codec.Register(visitWrite)
	codec.Register(visitRow)
	codec.Register(visitRowVersion)
	codec.Register(visitResult)
	codec.Register(visitLockState)
	codec.Register(visitTxnState)
	codec.Register(visitLeaseState)
}

// AppendPosition appends the encoding of p.
func AppendPosition(dst []byte, p Position) []byte {
	return codec.AppendBytes(binary.AppendUvarint(dst, uint64(p.Slot)), p.Name)
}

// ReadPosition decodes what AppendPosition appended. The name aliases the decoder's input.
func ReadPosition(d *codec.Decoder) Position {
	return Position{Slot: uint16(d.UintMax(math.MaxUint16)), Name: d.Bytes()}
}

// maxNesting limits how deeply a Multi may contain another. Nothing needs more than one level.
const maxNesting = 2

// visitNested visits the operations of a Multi, or their results. Encoding too deeply panics, because
// an entry that cannot be decoded would stop every replica.
func visitNested[T any](w *codec.Wire, p *[]T, visit func(*codec.Wire, *T)) {
	if w.Depth == maxNesting && !w.Decoding {
		panic("op: Multi is nested too deeply")
	}
	w.Require(w.Depth < maxNesting)
	w.Depth++
	codec.List(w, p, func(v *T) { visit(w, v) })
	w.Depth--
}

func visitOp(w *codec.Wire, p *Op) {
	kind, extended := visitKind(w, *p)
	w.Require(table[kind].new != nil)
	if w.In.Bad() {
		return
	}
	if w.Decoding {
		*p = table[kind].new()
	}
	table[kind].visit(w, *p)
	if extended {
		visitOptions(w, *p)
	}
}

// visitKind visits the kind of o, and reports whether optional fields follow the others.
func visitKind(w *codec.Wire, o Op) (k Kind, extended bool) {
	if !w.Decoding {
		k, extended = o.Kind(), optionsVersion(o) > V1
		if extended {
			w.Out = append(w.Out, kindExtended)
		}
		w.Out = append(w.Out, byte(k))
		return k, extended
	}
	k = Kind(w.In.Byte())
	if k != kindExtended {
		return k, false
	}
	return Kind(w.In.Byte()), true
}

// Append appends the encoding of o. It panics if o is nested more deeply than Decode accepts.
func Append(dst []byte, o Op) []byte {
	return codec.Encode(dst, func(w *codec.Wire) { visitOp(w, &o) })
}

// Decode decodes one operation from the front of b and returns the remaining bytes. The operation
// aliases b.
func Decode(b []byte) (o Op, rest []byte, err error) {
	rest, err = codec.DecodeFront(b, func(w *codec.Wire) { visitOp(w, &o) })
	if err != nil {
		return nil, nil, err
	}
	return o, rest, nil
}

// visitName is Wire.Value for a name that must not escape to the heap.
func visitName(w *codec.Wire, n *Name) {
	w.Byte((*byte)(&n.Space))
	w.Bytes(&n.Key)
	w.Bytes(&n.Sub)
}
