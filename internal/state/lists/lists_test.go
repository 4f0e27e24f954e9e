package lists

import (
	"bytes"
	"testing"
)

// TestEncoding pins the stored encoding. A change needs a new format number.
func TestEncoding(t *testing.T) {
	long := bytes.Repeat([]byte{'x'}, 200)
	b := Encode([][]byte{[]byte("a"), {}, long})
	if want := append([]byte("\x01\x01a\x00\xc8\x01"), long...); !bytes.Equal(b, want) {
		t.Errorf("%q", b)
	}
	for _, bad := range []string{"\x02\x01a", "\x01\x05a", "\x01\x80", "\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01a"} {
		if _, err := Items([]byte(bad)); err == nil {
			t.Errorf("%q is read", bad)
		}
	}
}

// Arbitrary input never panics, and whatever decodes survives a round trip.
func FuzzItems(f *testing.F) {
	f.Add([]byte("\x01\x01a\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		items, err := Items(b)
		if err != nil || len(b) == 0 {
			return
		}
		again, err := Items(Encode(items))
		if err != nil || len(again) != len(items) {
			t.Fatalf("%d items, then %d, %v", len(items), len(again), err)
		}
		for i := range items {
			if !bytes.Equal(items[i], again[i]) {
				t.Fatalf("item %d", i)
			}
		}
	})
}
