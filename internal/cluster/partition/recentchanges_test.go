package partition

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The buffer lists every key changed above a timestamp, or reports that it cannot. The test covers
// eviction, out-of-order commit timestamps and keys larger than a block.
func TestRecentNames(t *testing.T) {
	longtest.Mark(t)
	answered, refused := 0, 0
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 5))
		var n recentChanges
		n.init(recentBlocks * (40 + rng.IntN(200)))
		var c handClock
		whole := span{}
		if !n.begin(7, whole, 0) {
			t.Fatal("recording did not start")
		}
		n.complete(7, 1000)
		newest := map[string]op.Timestamp{}
		for i := range 600 {
			name := fmt.Sprintf("%d/%0*d", rng.IntN(3), 1+rng.IntN(6), rng.IntN(50))
			if rng.IntN(200) == 0 {
				name += fmt.Sprintf("%0300d", 1)
			}
			at := op.Timestamp(1001 + 10*i - rng.IntN(25))
			newest[name] = max(newest[name], at)
			n.observe([]mvcc.Change{{Name: op.Name{Space: op.SpaceKey, Key: []byte(name)}, Record: mvcc.Record{TS: at}}}, &c)
			request := &op.Changes{Space: op.SpaceKey, Prefix: []byte("1/"), Since: max(at-op.Timestamp(rng.IntN(3000)), 990)}
			names, ok := n.names(7, whole, request, recentNamesMax)
			if !ok {
				refused++
				continue
			}
			answered++
			has := map[string]bool{}
			for _, one := range names {
				if has[string(one.Key)] {
					t.Errorf("%s is there twice", one.Key)
				}
				has[string(one.Key)] = true
			}
			for name, at := range newest {
				if name[:2] == "1/" && at > request.Since && !has[name] {
					t.Fatalf("seed %d: %s changed at %d and is not there since %d", seed, name, at, request.Since)
				}
			}
		}
	}
	if answered < 1000 || refused < 1000 {
		t.Errorf("%d answers and %d refusals", answered, refused)
	}
}

// The buffer is not used before from is known, in another term, for a range that has grown, or
// after a long time without readers.
func TestRecentBounds(t *testing.T) {
	var n recentChanges
	n.init(1 << 16)
	half := span{to: op.Position{Slot: 8000}}
	request := &op.Changes{Space: op.SpaceKey, Since: 100}
	want := func(what string, term uint64, s span, want bool) {
		t.Helper()
		if _, ok := n.names(term, s, request, recentNamesMax); ok != want {
			t.Errorf("%s: %v", what, ok)
		}
	}
	want("before all", 1, half, false)
	n.begin(1, half, 0)
	want("before it is complete", 1, half, false)
	n.complete(1, 100)
	want("complete", 1, half, true)
	want("a narrower range", 1, span{from: op.Position{Slot: 10}, to: op.Position{Slot: 20}}, true)
	want("a wider range", 1, span{}, false)
	want("another term", 2, half, false)
	request.Since = 99
	want("from before", 1, half, false)
	request.Since = 100
	c := handClock{mono: recentKept + time.Second}
	n.observe([]mvcc.Change{{Name: op.Name{Key: []byte("k")}, Record: mvcc.Record{TS: 101}}}, &c)
	want("unused for long", 1, half, false)
	if n.recording.Load() {
		t.Error("recording continues without readers")
	}
}

// When the range has grown, recording restarts, but only after the previous start has completed.
func TestRecentOfAGrownRange(t *testing.T) {
	var n recentChanges
	n.init(1 << 16)
	half, whole := span{to: op.Position{Slot: 8000}}, span{}
	known := func(s span, since op.Timestamp) bool {
		_, ok := n.names(1, s, &op.Changes{Space: op.SpaceKey, Since: since}, recentNamesMax)
		return ok
	}
	if !n.begin(1, half, 0) || n.begin(1, whole, 0) {
		t.Error("recording restarted before the previous start had completed")
	}
	n.complete(1, 100)
	if n.begin(1, half, 0) || !n.begin(1, whole, 0) || known(whole, 200) || known(half, 200) {
		t.Error("the buffer of half a range was used for the whole range")
	}
	n.complete(1, 200)
	if !known(whole, 200) || known(whole, 199) {
		t.Error("the buffer does not cover the whole range")
	}
}
