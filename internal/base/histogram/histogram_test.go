package histogram

import (
	"testing"
	"time"
)

func TestBucketsAreCumulativeAndInclusive(t *testing.T) {
	var h Durations
	for _, d := range []time.Duration{-time.Second, time.Second, 2 * time.Second, 24 * time.Hour} {
		h.Observe(d)
	}
	count, sum, within := h.Read()
	if count != 4 || sum != 86403 || within[0.0001] != 1 || within[1] != 2 || within[2.5] != 3 || within[10800] != 3 {
		t.Errorf("got count %d, sum %v, buckets %v", count, sum, within)
	}
}
