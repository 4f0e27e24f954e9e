package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Whatever the size of its pages, the meter reports each old version once, with its successor.
func TestHistoryMeterFindsEverySuccessor(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	rnd := rand.New(rand.NewPCG(1, 2))
	written := map[string]bool{}
	var want []op.Timestamp
	for range 600 {
		key := fmt.Sprint("k\x00", rnd.IntN(1+rnd.IntN(400)))
		if r.one(set(key, "v")); written[key] {
			want = append(want, r.now)
		}
		written[key] = true
	}
	snap := r.store.Snapshot()
	defer snap.Close()
	for _, limit := range []int{1, 7, 10_000} {
		var meter mvcc.HistoryMeter
		var got []op.Timestamp
		for more := true; more; {
			var err error
			if more, err = meter.Next(snap, limit, func(replaced op.Timestamp, _ int64) { got = append(got, replaced) }); err != nil {
				t.Fatal(err)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("pages of %d: versions replaced at %v, want %v", limit, got, want)
		}
	}
}
