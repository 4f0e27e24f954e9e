package rpc

import (
	"testing"
	"time"

	"kahuna/internal/base/clock"
)

func TestRoundTripIsTheShortestRecentCall(t *testing.T) {
	const ms = time.Millisecond
	e, start := New(nil, "a"), time.Now()
	if !e.Near("b", 0) {
		t.Error("a node without calls is not near")
	}
	r := &e.link("b").roundTrip
	for _, step := range []struct{ at, took, want time.Duration }{
		{0, 30 * ms, 30 * ms},
		{time.Second, ms / 2, ms / 2},
		{2 * time.Second, 80 * ms, ms / 2},
		{clock.ShortestWindow + time.Second, 20 * ms, ms / 2},
		{2*clock.ShortestWindow + time.Second, 25 * ms, 20 * ms},
	} {
		r.Observe(start.Add(step.at), step.took)
		if got := e.RoundTrip("b"); got != step.want || e.Near("b", 0) != (step.want < ms) {
			t.Errorf("after %v the round trip is %v, want %v; near: %v", step.at, got, step.want, e.Near("b", 0))
		}
	}
}
