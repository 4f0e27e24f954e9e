package data

import (
	"math"
	"testing"

	"kahuna/internal/op"
)

func TestSubrange(t *testing.T) {
	v := []byte("0123456789")
	subrange := func(v []byte, start, end int64) []byte {
		from, to := (&op.StringRange{Start: start, End: end}).Bounds(len(v))
		return v[from:to]
	}
	for _, c := range []struct {
		start, end int64
		want       string
	}{{0, 0, "0"}, {0, -1, "0123456789"}, {-3, -1, "789"}, {5, 4, ""}, {10, 20, ""}, {math.MinInt64, math.MaxInt64, "0123456789"}, {-1, math.MinInt64, ""}, {math.MinInt64, math.MinInt64, "0"}} {
		if got := string(subrange(v, c.start, c.end)); got != c.want {
			t.Errorf("%d %d: %q, want %q", c.start, c.end, got, c.want)
		}
	}
	if got := subrange(nil, 0, -1); len(got) != 0 {
		t.Errorf("of nothing: %q", got)
	}
}
