package storage

import (
	"testing"

	"kahuna/internal/op"
)

// The shares of adjacent ranges add up to the whole, and approximate the data in each.
func TestSpanShares(t *testing.T) {
	key := func(slot int, name string) []byte {
		lo, _ := Bounds(KindCurrent, op.SpaceKey, op.Position{Slot: uint16(slot), Name: []byte(name)}, op.Position{})
		return lo
	}
	due := AppendExpiry(nil, 5, op.Name{})
	for name, test := range map[string]struct {
		span Span
		cut  op.Position
		want int64 // of 1000, below the cut
	}{
		"in the middle":     {Span{First: key(0, ""), Last: key(8192, ""), Bytes: 1000}, op.Position{Slot: 4096}, 500},
		"at a quarter":      {Span{First: key(4000, "x"), Last: key(8000, "x"), Bytes: 1000}, op.Position{Slot: 5000}, 250},
		"before it":         {Span{First: key(4000, "x"), Last: key(8000, "x"), Bytes: 1000}, op.Position{Slot: 4000}, 0},
		"behind it":         {Span{First: key(4000, "x"), Last: key(8000, "x"), Bytes: 1000}, op.Position{Slot: 8001}, 1000},
		"inside of a slot":  {Span{First: key(7, "user:0"), Last: key(7, "user:8"), Bytes: 1000}, op.Position{Slot: 7, Name: []byte("user:4")}, 500},
		"many kinds":        {Span{First: key(0, ""), Last: due, Bytes: 1000}, op.Position{Slot: 4096}, 250},
		"one name":          {Span{First: key(7, "a"), Last: key(7, "a"), Bytes: 1000}, op.Position{Slot: 7, Name: []byte("b")}, 1000},
		"kinds without any": {Span{First: due, Last: due, Bytes: 1000}, op.Position{Slot: 8192}, 500},
	} {
		below, above := test.span.Share(op.Position{}, test.cut), test.span.Share(test.cut, op.Position{})
		if below < test.want-20 || below > test.want+20 || below+above < 998 || below+above > 1000 {
			t.Errorf("%s: %d and %d, want %d", name, below, above, test.want)
		}
	}
}
