package codec

import (
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"testing"
)

func TestRoundTripAndTruncation(t *testing.T) {
	b := AppendUint(nil, math.MaxUint64, math.MaxUint32)
	b = binary.AppendVarint(b, math.MinInt64)
	b = AppendBool(append(b, 7), true)
	b = append(b, 1, 2, 1, 2, 3, 4, 1, 2, 3, 4, 5, 6, 7, 8)
	b = AppendBytes(AppendBytes(b, "abc"), []byte{})
	b = AppendBytes(AppendBytes(AppendUint(b, 2), "x"), "")
	want := []any{
		uint64(math.MaxUint64), uint32(math.MaxUint32), int64(math.MinInt64), byte(7), true,
		uint16(0x0201), uint32(0x04030201), uint64(0x0807060504030201), []byte("abc"), []byte(nil), "x", "",
	}
	read := func(b []byte) ([]any, error) {
		d := NewDecoder(b)
		got := []any{d.Uint(), d.Uint32(), d.Int(), d.Byte(), d.Bool(), d.Fixed16(), d.Fixed32(), d.Fixed64(), d.Bytes(), d.Bytes()}
		for range d.List() {
			got = append(got, d.Text())
		}
		return got, d.End()
	}
	if got, err := read(b); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	for n := range len(b) {
		if _, err := read(b[:n]); err == nil {
			t.Errorf("the first %d of %d bytes decoded without an error", n, len(b))
		}
	}
	if _, err := read(append(b, 0)); err == nil {
		t.Error("a trailing byte was accepted")
	}
}

func TestOutOfRangeValuesFail(t *testing.T) {
	for name, isZero := range map[string]func(*Decoder) bool{
		"Uint32":  func(d *Decoder) bool { return d.Uint32() == 0 },
		"UintMax": func(d *Decoder) bool { return d.UintMax(5) == 0 },
		"Bool":    func(d *Decoder) bool { return !d.Bool() },
		"Text":    func(d *Decoder) bool { return d.Text() == "" },
		"Take":    func(d *Decoder) bool { return d.Take(-1) == nil },
	} {
		d := NewDecoder(AppendUint(nil, math.MaxUint32+1, 1))
		if !isZero(d) || !d.Bad() || d.More() || d.Uint() != 0 || !errors.Is(d.End(), ErrMalformed) {
			t.Errorf("%s accepted a value that is out of range", name)
		}
	}
}
