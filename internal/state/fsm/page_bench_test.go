package fsm

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// BenchmarkPage reads ordered pages of 100 keys: slot by slot, from the key index, and from the
// index with cached records.
func BenchmarkPage(b *testing.B) {
	for _, keys := range []int{1_000, 10_000, 40_000} {
		r := newReplica(b, op.Position{}, op.Position{})
		for from := 0; from < keys; from += 100 {
			var u RequestBatch
			for i := from; i < from+100; i++ {
				u = append(u, set(fmt.Sprintf("key:%06d", i), fmt.Sprintf("%0128d", i)))
			}
			r.do(u)
		}
		snap := r.store.Snapshot()
		defer snap.Close()
		for _, way := range []struct {
			name string
			from mvcc.Reader
			scan func(*mvcc.At, *op.Scan) (op.Result, error)
		}{{"slots", snap, scanSlots}, {"list", snap, scanByName}, {"cache", timestampReader{snap, r.cache, r.now}, scanByName}} {
			b.Run(fmt.Sprintf("%s/%d", way.name, keys), func(b *testing.B) {
				b.ReportAllocs()
				for i := range b.N {
					o := &op.Scan{Space: op.SpaceKey, ByName: true, Values: true, Limit: 100, Start: fmt.Appendf(nil, "key:%06d", i*37%(keys-101))}
					if res, err := way.scan(mvcc.NewAt(way.from, r.now), o); err != nil || len(res.Items) != 100 {
						b.Fatal(len(res.Items), err)
					}
				}
			})
		}
	}
}
