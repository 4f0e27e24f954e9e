package storage

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"kahuna/internal/op"
)

// The index is in name order, and NameBounds covers exactly the matching names.
func TestNamesOrderAndBounds(t *testing.T) {
	r := rand.New(rand.NewPCG(8, 9))
	for range 200_000 {
		a, b := op.Key(someBytes(r)), op.Key(someBytes(r))
		x, y := AppendName(nil, a), AppendName(nil, b)
		if got, want := bytes.Compare(x, y), bytes.Compare(a.Key, b.Key); got != want {
			t.Fatalf("%q and %q: order %d, want %d", a.Key, b.Key, got, want)
		}
		if n, err := ParseName(x); err != nil || !n.Equal(a) {
			t.Fatalf("%v: %v, %v", a, n, err)
		}
		prefix, start, end := someBytes(r), someBytes(r), someBytes(r)
		inside := bytes.HasPrefix(a.Key, prefix) && bytes.Compare(a.Key, start) >= 0 && (len(end) == 0 || bytes.Compare(a.Key, end) < 0)
		lo, hi := NameBounds(op.SpaceKey, prefix, start, end)
		if got := (span{lo: lo, hi: hi}).holds(x); got != inside || len(hi) == 0 {
			t.Fatalf("%q with prefix %q from %q to %q: %t", a.Key, prefix, start, end, got)
		}
	}
}

func TestParseNameRejectsMalformedKeys(t *testing.T) {
	for _, key := range []string{"", "n", "n\x01", "n\x01abc", "n\x01abc\x00\x01more", "d\x01abc\x00\x01"} {
		if n, err := ParseName([]byte(key)); err == nil {
			t.Errorf("%q is %v", key, n)
		}
	}
}
