package codec

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"
	"time"
)

type pair struct {
	a uint16
	b string
}

// reversed has a registered visitor, which a struct that embeds it must not inherit.
type reversed struct{ a, b byte }

func init() {
	Register(func(w *Wire, r *reversed) {
		w.Byte(&r.b)
		w.Byte(&r.a)
	})
}

type allKinds struct {
	reversed
	flag    bool
	small   uint32
	signed  int64
	float   float64
	skipped int `codec:"-"`
	raw     []byte
	list    []pair
	set     *pair
	unset   *pair
	count   int64         `codec:"uint"`
	timeout time.Duration `codec:"ms"`
}

type trailing struct {
	first byte
	last  uint64 `codec:"omitempty"`
}

func (m *trailing) Valid() bool { return m.first != 9 }

func unhex(s string) []byte {
	b, _ := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	return b
}

func encodesAs[T any](t *testing.T, v T, want string) {
	t.Helper()
	if got := Append(nil, &v); string(got) != string(unhex(want)) {
		t.Errorf("%+v encodes to %x, want %s", v, got, want)
	}
	if got, err := Decode[T](unhex(want)); err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("%s decodes to %+v, %v; want %+v", want, got, err, v)
	}
}

func refuses[T any](t *testing.T, input string) {
	t.Helper()
	if got, err := Decode[T](unhex(input)); err == nil {
		t.Errorf("%s decodes to %+v", input, got)
	}
}

func TestDerivedEncodings(t *testing.T) {
	const golden = "02 01 01 ac02 03 808080808080808040 0178 02 010161 0200 01 0300 00 05 e807"
	encodesAs(t, allKinds{reversed{1, 2}, true, 300, -2, 2, 0, []byte("x"), []pair{{1, "a"}, {2, ""}}, &pair{a: 3}, nil, 5, time.Second}, golden)
	for n := range unhex(golden) {
		refuses[allKinds](t, hex.EncodeToString(unhex(golden)[:n]))
	}
	encodesAs(t, trailing{first: 1}, "01")
	encodesAs(t, trailing{1, 300}, "01 ac02")
	encodesAs(t, Sequence[uint32]{}, "")
	encodesAs(t, Sequence[uint32]{[]uint32{0, 300}}, "00 ac02")
	encodesAs(t, make([]pair, 3*listChunk), "c001"+strings.Repeat("0000", 3*listChunk))
}

func TestMalformedValues(t *testing.T) {
	refuses[uint16](t, "808004")
	refuses[uint32](t, "8080808010")
	refuses[bool](t, "02")
	refuses[*pair](t, "02 0000")
	refuses[pair](t, "0000 00")
	refuses[[]pair](t, "ffffffffffffffff7f 0000")
	refuses[Sequence[pair]](t, "0000 00")
	refuses[trailing](t, "09")
	refuses[struct {
		Timeout time.Duration `codec:"ms"`
	}](t, "ffffffffffffffff7f")
}

func TestTypeWithoutEncodingPanics(t *testing.T) {
	type wrongTag struct {
		N uint32 `codec:"ms"`
	}
	for _, p := range []any{new(map[string]bool), new(int), new(wrongTag)} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%T was encoded", p)
				}
			}()
			Append(nil, p)
		}()
	}
}
