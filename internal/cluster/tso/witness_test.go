package tso

import (
	"errors"
	"testing"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A record only grows, and its age is that of its highest timestamp.
func TestWitnessKeepsTheHighest(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		w := f.nodes["a"].witness
		for _, step := range []struct{ add, want record }{
			{record{seen: 5, age: unknownAge, reserved: 9}, record{seen: 5, age: unknownAge, reserved: 9}},
			{record{seen: 6, age: 2 * ms, reserved: 8, complete: true}, record{seen: 6, age: 3 * ms, reserved: 9, complete: true}},
			{record{seen: 6}, record{seen: 6, age: 4 * ms, reserved: 9, complete: true}},
			{record{seen: 1, reserved: 10}, record{seen: 6, age: 5 * ms, reserved: 10, complete: true}},
		} {
			w.merge(step.add)
			time.Sleep(ms)
			if got := w.get(); got != step.want {
				t.Errorf("after %+v, the record is %+v, want %+v", step.add, got, step.want)
			}
		}
	})
}

// A voter that does not know the new term yet can still confirm timestamps of the old leader.
func TestWitnessVouchesOnlyInTheCallersTerm(t *testing.T) {
	for _, tc := range []struct {
		term           uint64
		lacks          []uint32
		complete, want bool
	}{
		{term: 4, complete: true},
		{term: 5, complete: true, want: true},
		{term: 6, complete: true, want: true},
		{term: 5},
		{term: 5, complete: true, lacks: []uint32{fsm.Meta}},
	} {
		onFixture(t, "a", func(f *fixture) {
			n := f.nodes["a"]
			n.term.Store(tc.term)
			n.lacks = tc.lacks
			n.witness.merge(record{complete: tc.complete})
			if r, err := n.handleQueryWitness(f.ctx, witnessQuery{fsm.Meta, 5}); err != nil || r.complete != tc.want {
				t.Errorf("%+v: the response to a leader of term 5 is %+v, %v", tc, r, err)
			}
		})
	}
}

// The response includes a timestamp that the voter confirmed just before it learned the new term.
func TestWitnessReadsTheTermFirst(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		n := f.nodes["a"]
		n.onGroupCall = func() { n.witness.observe(77, 0) }
		if r, _ := n.handleQueryWitness(f.ctx, witnessQuery{fsm.Meta, 1}); r.seen != 77 {
			t.Errorf("the response is %+v", r)
		}
	})
}

// Only the ready leader of the only partition vouches for the timestamps of the fast path.
func TestWitnessOfTheFastPath(t *testing.T) {
	for _, tc := range []struct {
		leader string
		last   op.Timestamp
		want   record
	}{
		{"a", 9, record{seen: 9, age: unknownAge, complete: true}},
		{"a", 7, record{seen: 7, complete: true}},
		{"b", 3, record{seen: 7}},
	} {
		onFixture(t, "ab", func(f *fixture) {
			n := f.nodes["a"]
			f.partitionLeader.set(tc.leader)
			n.last = tc.last
			n.witness.merge(record{seen: 7, complete: tc.leader != "a"})
			if r, _ := n.handleQueryWitness(f.ctx, witnessQuery{1, 1}); r != tc.want {
				t.Errorf("%+v: the response is %+v", tc, r)
			}
		})
	}
}

// The watermarks, and the record after the leadership, cover all that the oracle has allocated.
func TestLeaderWitnessesItsTimestamps(t *testing.T) {
	onFixture(t, "ab", func(f *fixture) {
		a, b := f.lead("a"), f.nodes["b"]
		last := next(f.t, a.oracle, 10) + 9
		a.witness.observe(0, last+100)
		b.StoreWatermarks(a.LoadWatermarks())
		if r := b.witness.get(); r.seen != last || r.reserved != last+100 {
			t.Errorf("after timestamp %d, the voter has %+v", last, r)
		}
		last = next(f.t, a.oracle, 1)
		a.oracle.follow()
		if r := a.record(); r.seen != last || a.Approximate() != 0 {
			t.Errorf("after timestamp %d, the former leader has %+v and the time %d", last, r, a.Approximate())
		}
	})
}

// A witness becomes complete only with a timestamp that a quorum has confirmed since its start.
func TestWitnessBecomesComplete(t *testing.T) {
	for _, id := range []string{"a", "b"} {
		onFixture(t, "ab", func(f *fixture) {
			n := f.nodes[id]
			go n.completeWitness(f.ctx)
			if _, err := n.syncWitness(f.ctx); !errors.Is(err, errNotLeader) {
				t.Errorf("without a leader: %v", err)
			}
			f.nodes["a"].noQuorum.Store(true)
			leader := f.lead("a")
			time.Sleep(time.Second + ms)
			if r := n.witness.get(); r.complete {
				t.Errorf("without a quorum, %s has %+v", id, r)
			}
			before := leader.Approximate()
			leader.noQuorum.Store(false)
			time.Sleep(syncRetry)
			if r := n.witness.get(); !r.complete || r.seen <= before {
				t.Errorf("after timestamp %d, %s has %+v", before, id, r)
			}
			if _, err := f.nodes["b"].handleSyncWitness(f.ctx, rpc.Empty{}); err == nil {
				t.Error("a follower has completed a witness")
			}
		})
	}
}

// The stored record serves one start, and only a complete one is stored.
func TestWitnessSurvivesOneCleanStop(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		n := f.nodes["a"]
		restart := func() (record, error) {
			n.witness = newWitness(n.clock)
			err := n.Load()
			return n.witness.get(), err
		}
		empty := record{age: unknownAge}
		n.witness.observe(7, 9)
		n.Close()
		n.stable.err = errors.New("the disk is full")
		if r, err := restart(); err != nil || r != empty {
			t.Errorf("after the stop of an incomplete witness: %+v, %v", r, err)
		}
		n.witness.merge(record{seen: 7, reserved: 9, complete: true})
		n.Close()
		if f.logged("cannot store") != 1 {
			t.Error("a failure to store the record was not logged")
		}
		n.stable.err = nil
		n.Close()
		n.stable.err = errors.New("the disk is full")
		if r, err := restart(); err == nil || r != empty {
			t.Errorf("with a record that cannot be erased: %+v, %v", r, err)
		}
		n.stable.err = nil
		if r, err := restart(); err != nil || r != (record{seen: 7, age: unknownAge, reserved: 9, complete: true}) {
			t.Errorf("after a clean stop: %+v, %v", r, err)
		}
		if r, err := restart(); err != nil || r != empty {
			t.Errorf("after a crash: %+v, %v", r, err)
		}
		n.stable.value = []byte{7}
		if r, err := restart(); err != nil || r != empty {
			t.Errorf("with a truncated record: %+v, %v", r, err)
		}
	})
}
