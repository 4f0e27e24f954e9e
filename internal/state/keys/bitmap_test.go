package keys

import (
	"math"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

func TestFieldOverflow(t *testing.T) {
	for _, c := range []struct {
		action         op.BitAction
		signed         bool
		width          byte
		old, operand   int64
		wrapped, limit int64
		overflows      bool
	}{
		{op.BitIncr, false, 8, 250, 5, 255, 255, false},
		{op.BitIncr, false, 8, 250, 6, 0, 255, true},
		{op.BitIncr, false, 8, 3, -3, 0, 0, false},
		{op.BitIncr, false, 8, 3, -4, 255, 0, true},
		{op.BitIncr, false, 63, math.MaxInt64, math.MaxInt64, math.MaxInt64 - 1, math.MaxInt64, true},
		{op.BitIncr, true, 4, 7, 1, -8, 7, true},
		{op.BitIncr, true, 4, -8, -1, 7, -8, true},
		{op.BitIncr, true, 64, math.MinInt64, -1, math.MaxInt64, math.MinInt64, true},
		{op.BitSet, true, 1, 0, -1, -1, -1, false},
		{op.BitSet, true, 4, 0, -9, 7, -8, true},
		{op.BitSet, false, 4, 0, -2, 14, 15, true},
	} {
		a := op.BitAccess{Action: c.action, Signed: c.signed, Width: c.width, Operand: c.operand}
		wrapped, _ := nextField(a, c.old)
		a.Overflow = op.OverflowSaturate
		limit, _ := nextField(a, c.old)
		a.Overflow = op.OverflowFail
		if _, ok := nextField(a, c.old); wrapped != c.wrapped || limit != c.limit || ok == c.overflows {
			t.Errorf("%+v: wrapped %d, saturated %d, fits %t", c, wrapped, limit, ok)
		}
	}
}

func TestBitmapRules(t *testing.T) {
	v, key := viewtest.New(), []byte("b")
	set := func(offset uint64, value int64) op.Result {
		return viewtest.Exec(t, v, &op.BitField{Key: key, MaxBytes: 3, Accesses: []op.BitAccess{
			{Action: op.BitSet, Width: 9, Offset: offset, Operand: value}, {Width: 8, Offset: 8}}}, Run)
	}
	if res := set(16, 1); res.Status != op.TooLarge {
		t.Errorf("beyond the limit: %+v", res)
	}
	first := set(6, 0x1ff) // 03 fe
	if values, _ := op.DecodeBitValues(first.Value); !first.Done || !slices.Equal(values, []op.BitValue{{}, {Value: 0xfe}}) {
		t.Errorf("the first write: %+v", first)
	}
	if res := set(6, 0x1ff); res.Done {
		t.Error("a write of the same bits made a revision")
	}
	for _, c := range []struct {
		o    op.Op
		want int64
	}{
		{&op.BitCount{Key: key, Range: op.BitRange{End: -1}}, 9},
		{&op.BitCount{Key: key, Range: op.BitRange{Start: 7, End: 9, InBits: true}}, 3},
		{&op.BitCount{Key: key, Range: op.BitRange{Start: -8, End: -9}}, 0},
		{&op.BitCount{Key: key, Range: op.BitRange{Start: math.MaxInt64, End: math.MaxInt64}}, 0},
		{&op.BitPos{Key: key, Range: op.BitRange{End: -1}, One: true}, 6},
		{&op.BitPos{Key: key, Range: op.BitRange{Start: 1, End: -1}}, 15},
		{&op.BitPos{Key: key, Range: op.BitRange{Start: 6, End: 14, InBits: true}}, -1},
		{&op.BitPos{Key: key, Range: op.BitRange{Start: 6, End: 14, InBits: true}, Padded: true}, 15},
		{&op.BitPos{Key: key, Range: op.BitRange{Start: 2, End: -1}, Padded: true}, -1},
	} {
		if res := viewtest.Exec(t, v, c.o, Run); res.Int != c.want {
			t.Errorf("%+v: %d, want %d", c.o, res.Int, c.want)
		}
	}
}
