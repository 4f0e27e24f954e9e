package nodestatus

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

// A range cannot be split inside a collection, so splitting by size must stop around a huge one.
func TestSplittingStopsAtOneCollection(t *testing.T) {
	const table, large = 8 << 20, 64 << 20
	page := func(key string, n byte) []byte {
		return storage.AppendCurrent(nil, op.Name{Space: op.SpacePage, Key: []byte(key), Sub: []byte{n}})
	}
	// Some tables have keys from all slots.
	var spans []storage.Span
	for range 20 {
		spans = append(spans, storage.Span{First: storage.AppendCurrent(nil, op.Key([]byte("a"))), Last: page("z", 0), Bytes: table})
	}
	for n := range byte(40) {
		spans = append(spans, storage.Span{First: page("huge", 2*n), Last: page("huge", 2*n+1), Bytes: table})
	}
	ranges := []rangeSize{{}}
	for splits := 0; ; splits++ {
		measureSizes(spans, ranges, large)
		var next []rangeSize
		for _, r := range ranges {
			if fsm.IsEnd(r.half) {
				next = append(next, rangeSize{from: r.from, to: r.to})
			} else {
				next = append(next, rangeSize{from: r.from, to: r.half}, rangeSize{from: r.half, to: r.to})
			}
		}
		if len(next) == len(ranges) {
			return
		}
		if ranges = next; len(ranges) > 8 {
			t.Fatalf("%d ranges after %d rounds, and splitting continues", len(ranges), splits)
		}
	}
}
