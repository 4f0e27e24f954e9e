package op

import (
	"math"
	"testing"

	"kahuna/internal/base/codec"
)

func TestReadPosition(t *testing.T) {
	b := AppendPosition(nil, Position{Slot: math.MaxUint16, Name: []byte("name")})
	d := codec.NewDecoder(b)
	if p := ReadPosition(d); p.Slot != math.MaxUint16 || string(p.Name) != "name" || d.End() != nil {
		t.Errorf("got %v, %v", p, d.End())
	}
	for _, bad := range [][]byte{b[:0], b[:3], b[:len(b)-1], codec.AppendUint(nil, math.MaxUint16+1, 0)} {
		d := codec.NewDecoder(bad)
		if ReadPosition(d); !d.Bad() {
			t.Errorf("%q was accepted", bad)
		}
	}
}
