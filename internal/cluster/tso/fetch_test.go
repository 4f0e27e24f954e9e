package tso

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// A caller never shares a request that was already sent, and each gets its own part of the next.
func TestCallersShareOnlyUnsentRequests(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		a, b := f.lead("a"), f.nodes["b"]
		f.setDelays("a", ms)
		var callers sync.WaitGroup
		var firsts [3]op.Timestamp
		var written op.Timestamp
		for i := range firsts {
			callers.Go(func() { firsts[i], _ = b.Next(f.ctx, 10) })
			synctest.Wait()
			if i == 0 {
				time.Sleep(ms * 3 / 4) // The response is on its way.
				written = next(f.t, a.oracle, 1)
			}
		}
		callers.Wait()
		if firsts[0] > written || firsts[1] <= written || firsts[2] != firsts[1]+10 || a.received.Load() != 2 {
			t.Errorf("%d requests returned %v; the last two callers came after %d", a.received.Load(), firsts, written)
		}
		if after := next(f.t, a.oracle, 1); after < firsts[2]+10 {
			t.Errorf("timestamp %d follows the ten from %d", after, firsts[2])
		}
	})
}

// Requests to a leader that does not respond are limited, and their callers can give up.
func TestRequestsInFlightAreLimited(t *testing.T) {
	onDistantFixture(t, 4*ms, func(f *fixture, b *fakeNode) {
		b.voters.update(func(v *voterState) { v.needed = false })
		f.setDelays("a", time.Hour)
		before := f.nodes["a"].received.Load()
		for range 3 * fetchesMax {
			ctx, cancel := context.WithTimeout(f.ctx, 2*ms)
			if _, err := b.Next(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
			cancel()
		}
		if sent := f.nodes["a"].received.Load() - before; sent != 8 {
			t.Errorf("%d requests are in flight", sent)
		}
	})
}

// The caller witnesses its last timestamp before it checks its term. A new leader could otherwise read its
// record in between.
func TestCallerWitnessesBeforeItConfirms(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		a, b := f.lead("a"), f.nodes["b"]
		var seen op.Timestamp
		b.onGroupCall = func() { seen = b.witness.get().seen }
		if g, err := b.fetchFromLeader(request{count: 10}); err != nil || seen != g.first+9 || a.readIndexes.Load() != 0 {
			t.Errorf("the caller had witnessed %d when it confirmed ten timestamps from %d: %v", seen, g.first, err)
		}
	})
}

// A caller that knows a newer term gets timestamps only if a quorum confirms the leader.
func TestCallerWithNewerTerm(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		a, b := f.lead("a"), f.nodes["b"]
		b.term.Store(2)
		if ts, err := b.fetchFromLeader(request{count: 1}); err != nil || ts.first == 0 || a.readIndexes.Load() != 1 {
			t.Errorf("with a quorum: %+v, %v", ts, err)
		}
		a.noQuorum.Store(true)
		if ts, err := b.fetchFromLeader(request{count: 1}); err == nil || b.hintsLost.Load() != 1 {
			t.Errorf("without a quorum: %+v, %v", ts, err)
		}
		f.metaLeader.set("")
		if ts, err := b.fetchFromLeader(request{count: 1}); !errors.Is(err, errNotLeader) {
			t.Errorf("without a leader: %+v, %v", ts, err)
		}
	})
}

// The leader leaves the confirmation to the caller only if the two form a quorum in the term of the timestamps.
func TestLeaderConfirmsUnlessTheCallerCan(t *testing.T) {
	for name, tc := range map[string]struct {
		count uint64
		voter string
		spoil func(*fakeNode)
		want  error
	}{
		"voter":         {countMax, "b", func(*fakeNode) {}, nil},
		"no offer":      {1, "", func(*fakeNode) {}, errNoQuorum},
		"not a voter":   {1, "x", func(*fakeNode) {}, errNoQuorum},
		"deposed":       {1, "b", func(n *fakeNode) { n.f.metaLeader.set("b") }, errNoQuorum},
		"elected again": {1, "b", func(n *fakeNode) { n.term.Store(3) }, errNoQuorum},
		"no replica":    {1, "b", func(n *fakeNode) { next(n.f.t, n.oracle, 1); n.lacks = []uint32{fsm.Meta} }, errNoMetaReplica},
		"follower":      {1, "b", func(n *fakeNode) { n.oracle.follow() }, raftgroup.ErrUnreachable},
		"no timestamps": {0, "b", func(*fakeNode) {}, rpc.ErrBadRequest},
		"too many":      {countMax + 1, "b", func(*fakeNode) {}, rpc.ErrBadRequest},
	} {
		onFixture(t, "abc", func(f *fixture) {
			a := f.lead("a")
			tc.spoil(a)
			a.noQuorum.Store(true)
			resp, err := a.handleTimestamps(f.ctx, timestampsRequest{request{count: tc.count}, rpc.Raw(tc.voter)})
			if !errors.Is(err, tc.want) || err == nil && resp.term != 1 || errors.Is(err, raftgroup.ErrUnreachable) != (name == "follower") {
				t.Errorf("%s: got %+v, %v; want %v", name, resp, err, tc.want)
			}
		})
	}
}

// The timeout doubles, so that a slow leader is reached in the end.
func TestFetchTimeoutGrows(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		f.lead("a")
		f.setDelays("a", time.Hour)
		for _, want := range []time.Duration{300 * ms, 600 * ms, 1200 * ms, 2000 * ms, 2000 * ms} {
			if took := timed(func() { _, _ = f.nodes["b"].fetchFromLeader(request{count: 1}) }); took != want {
				t.Errorf("the request ended after %v, want %v", took, want)
			}
		}
	})
}
