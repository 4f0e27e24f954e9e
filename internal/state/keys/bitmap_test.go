package keys

import (
	"math"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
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
		{op.BitSet, false, 4, 1, 0, 0, 0, false},
		{op.BitSet, false, 4, 1, 15, 15, 15, false},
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

func TestCountOfEveryRange(t *testing.T) {
	b := bitmap("\xffa bitmap of words\xff")
	for from := range int64(8 * len(b)) {
		want := 0
		for to := from + 1; to <= int64(8*len(b)); to++ {
			want += int(b.get(op.BitAccess{Offset: uint64(to - 1), Width: 1}))
			if got := b.count(bitSpan{from, to}); got != want {
				t.Fatalf("bits [%d, %d): %d, want %d", from, to, got, want)
			}
		}
	}
}

func TestWriteClearsOnlyItsField(t *testing.T) {
	b := bitmap{0xff, 0xff}
	b.set(op.BitAccess{Offset: 5, Width: 6}, 0b000100)
	if want := (bitmap{0b11111000, 0b10011111}); !slices.Equal(b, want) {
		t.Errorf("got %08b, want %08b", b, want)
	}
}

func TestEndOfBitmap(t *testing.T) {
	v, key := viewtest.New(), []byte("b")
	res := viewtest.Exec(t, v, &op.BitField{Key: key, MaxBytes: 1, Accesses: []op.BitAccess{
		{Action: op.BitSet, Width: 8, Operand: 0xff}, {Width: 8, Offset: 4}}}, Run)
	if values, _ := op.DecodeBitValues(res.Value); !slices.Equal(values, []op.BitValue{{}, {Value: 0xf0}}) {
		t.Errorf("a write up to the limit and a read beyond the end: %+v", res)
	}
	last := op.BitRange{Start: -1, End: -1}
	if res := viewtest.Exec(t, v, &op.BitCount{Key: key, Range: last}, Run); res.Int != 8 {
		t.Errorf("the last byte has %d ones, want 8", res.Int)
	}
	if res := viewtest.Exec(t, v, &op.BitPos{Key: key, Range: last}, Run); res.Int != -1 {
		t.Errorf("the last byte has a zero at %d", res.Int)
	}
}

// A read from the store loads only one chunk of a large bitmap if that holds the whole field.
func TestFieldsAroundAChunkBoundary(t *testing.T) {
	const chunkBytes = 512 << 10
	key, value := []byte("b"), append(make(bitmap, chunkBytes-2), 0x12, 0x34, 0xd6, 0x78)
	batch := storetest.Open(t, disktest.Dir(t)).NewBatch()
	defer batch.Discard()
	var w mvcc.Working
	w.Reset(batch, 1)
	if _, err := w.Put(op.Key(key), mvcc.Record{Type: op.TypeString, Value: value}); err != nil {
		t.Fatal(err)
	}
	if err := w.Flush(mvcc.Writer{Batch: batch}); err != nil {
		t.Fatal(err)
	}
	for i := range uint64(24) {
		a := op.BitAccess{Offset: 8*chunkBytes - 12 + i, Width: 8}
		res, err := BitFieldRead(mvcc.NewAt(batch, 1), &op.BitFieldRead{Key: key, Accesses: []op.BitAccess{a}})
		if got, _ := op.DecodeBitValues(res.Value); err != nil || !slices.Equal(got, []op.BitValue{{Value: value.get(a)}}) {
			t.Errorf("offset %d: %v, want %d (%v)", a.Offset, got, value.get(a), err)
		}
	}
}
