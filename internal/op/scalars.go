package op

import (
	"encoding/binary"
	"kahuna/internal/base/codec"
	"math"
)

// scalars appends numbers and byte strings to b, or decodes them from d.
type scalars struct {
	b   []byte
	dec bool
	d   codec.Decoder
}

func (w *scalars) byte(p *byte) {
	if w.dec {
		*p = w.d.Byte()
	} else {
		w.b = append(w.b, *p)
	}
}

func (w *scalars) bool(p *bool) {
	if w.dec {
		*p = w.d.Bool()
	} else {
		w.b = codec.AppendBool(w.b, *p)
	}
}

func (w *scalars) uint(p *uint64) {
	if w.dec {
		*p = w.d.Uint()
	} else {
		w.b = binary.AppendUvarint(w.b, *p)
	}
}

func (w *scalars) uint32(p *uint32) {
	if w.dec {
		*p = w.d.Uint32()
	} else {
		w.b = binary.AppendUvarint(w.b, uint64(*p))
	}
}

func (w *scalars) int(p *int64) {
	if w.dec {
		*p = w.d.Int()
	} else {
		w.b = binary.AppendVarint(w.b, *p)
	}
}

func (w *scalars) float(p *float64) {
	if w.dec {
		*p = math.Float64frombits(w.d.Uint())
	} else {
		w.b = binary.AppendUvarint(w.b, math.Float64bits(*p))
	}
}

func (w *scalars) bytes(p *[]byte) {
	if w.dec {
		*p = w.d.Bytes()
	} else {
		w.b = codec.AppendBytes(w.b, *p)
	}
}
