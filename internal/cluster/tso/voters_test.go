package tso

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// The leader returns timestamps without a confirmation only from the range that a majority has witnessed.
func TestUnconfirmedTimestampsAreReserved(t *testing.T) {
	onFixture(t, "abcde", func(f *fixture) {
		a := f.lead("a")
		f.voters.set([]string{"a", "b", "c"})
		a.noQuorum.Store(true)
		a.reservation.end.Store(uint64(f.in(0)) + 10)
		resp, err := a.handleUnconfirmed(f.ctx, request{count: 10})
		if err != nil || resp.first != f.in(0) || resp.term != 1 || !slices.Equal(resp.voters, f.voters.get()) {
			t.Errorf("within the reservation: %+v, %v", resp, err)
		}
		if resp, err := a.handleUnconfirmed(f.ctx, request{count: 1}); !errors.Is(err, errNoQuorum) {
			t.Errorf("beyond the reservation: %+v, %v", resp, err)
		}
	})
}

func TestUnconfirmedRequestIsRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		count rpc.Uint
		spoil func(*fakeNode)
		want  error
	}{
		"no timestamps": {0, func(*fakeNode) {}, rpc.ErrBadRequest},
		"the most":      {countMax, func(*fakeNode) {}, nil},
		"too many":      {countMax + 1, func(*fakeNode) {}, rpc.ErrBadRequest},
		"no replica":    {1, func(n *fakeNode) { n.lacks = []uint32{fsm.Meta} }, errNotLeader},
		"follower":      {1, func(n *fakeNode) { n.oracle.follow() }, errNotLeader},
		// The voters would be those of another leadership.
		"deposed":       {1, func(n *fakeNode) { n.f.metaLeader.set("b") }, errNotLeader},
		"elected again": {1, func(n *fakeNode) { n.term.Store(3) }, errNotLeader},
	} {
		onFixture(t, "abc", func(f *fixture) {
			a := f.lead("a")
			tc.spoil(a)
			if resp, err := a.handleUnconfirmed(f.ctx, request{count: uint64(tc.count)}); !errors.Is(err, tc.want) {
				t.Errorf("%s: got %+v, %v; want %v", name, resp, err, tc.want)
			}
		})
	}
}

// A range counts as reserved only after a quorum has witnessed it, and only in that leadership.
func TestReserveAhead(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		const roundTrip = 10 * ms
		a := f.nodes["a"]
		f.takeOver()
		var sent shared[uint64]
		a.onGroupCall = func() {
			sent.set(a.LoadWatermarks()[1])
			time.Sleep(roundTrip)
		}
		time.Sleep(time.Minute)
		a.noQuorum.Store(true)
		a.reservation.use(a.clock.Mono(), f.in(0))
		time.Sleep(roundTrip + ms)
		if end := a.reservation.end.Load(); end != 0 || sent.get() != uint64(f.in(reserveInterval+reserveMargin-roundTrip-ms)) {
			t.Errorf("without a quorum, the reservation ends at %d, and %d was sent", end, sent.get())
		}
		a.noQuorum.Store(false)
		time.Sleep(2*(reserveInterval+roundTrip) - ms)
		synctest.Wait()
		if end, want := a.reservation.end.Load(), uint64(f.in(reserveInterval+reserveMargin+roundTrip)); end != want || sent.get() != want {
			t.Errorf("the reservation ends at %d, and %d was sent; want %d", end, sent.get(), want)
		}
		time.Sleep(reserveIdleMax - time.Second)
		if a.reservation.end.Load() < uint64(f.in(0)) {
			t.Error("the renewals have ended early")
		}
		time.Sleep(2 * time.Second)
		if a.reservation.end.Load() > uint64(f.in(0)) {
			t.Error("an unused reservation is still renewed")
		}
		a.OnFollower()
		if end := a.reservation.end.Load(); end != 0 {
			t.Errorf("after the leadership, the reservation ends at %d", end)
		}
	})
}

func TestChooseVoters(t *testing.T) {
	for _, tc := range []struct {
		voters   string
		failures int
		want     string
	}{
		{"", 0, ""}, {"abc", 0, ""}, {"acd", 0, "c"}, {"abcd", 0, "c"}, {"abcde", 0, "c"}, {"abcde", 4, "d"}, {"acdef", 3, "fc"},
	} {
		v := voterState{voters: strings.Split(tc.voters, ""), failures: tc.failures}
		if got := strings.Join(v.choose("a", "b"), ""); got != tc.want {
			t.Errorf("%+v: b asks %q besides the leader a", tc, got)
		}
	}
}

// onDistantFixture runs a test in which b has learned that it should ask the voters, and which they are.
func onDistantFixture(t *testing.T, roundTrip time.Duration, test func(f *fixture, b *fakeNode)) {
	t.Helper()
	onFixture(t, "abcde", func(f *fixture) {
		f.setDelays("acde", roundTrip)
		f.lead("a")
		for range 2 {
			if _, err := f.nodes["b"].fetchFromLeader(request{count: 1}); err != nil {
				f.t.Fatal(err)
			}
		}
		test(f, f.nodes["b"])
	})
}

// The caller needs a majority of the leader's current voters that knows no newer term.
func TestCallerCountsConfirmations(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(f *fixture)
		want   bool
	}{
		"confirmed":                     {func(*fixture) {}, true},
		"the voter knows a newer term":  {func(f *fixture) { f.nodes["c"].term.Store(2) }, false},
		"the caller knows a newer term": {func(f *fixture) { f.nodes["b"].term.Store(2) }, false},
		"the voter has no replica":      {func(f *fixture) { f.nodes["c"].lacks = []uint32{fsm.Meta} }, false},
		"the voter is down":             {func(f *fixture) { f.nodes["c"].down.Store(true) }, false},
		"the voter is slow":             {func(f *fixture) { f.setDelays("c", 58*ms) }, true},
		"the voter is too slow":         {func(f *fixture) { f.setDelays("c", 62*ms) }, false},
		"the leader is down":            {func(f *fixture) { f.nodes["a"].down.Store(true) }, false},
		"other voters":                  {func(f *fixture) { f.voters.set([]string{"a", "b", "c"}) }, false},
		"the leader has another term":   {func(f *fixture) { f.nodes["a"].term.Store(2); f.lead("a") }, false},
	} {
		onDistantFixture(t, 10*ms, func(f *fixture, b *fakeNode) {
			tc.change(f)
			if ts, ok := b.fetchAskingVoters(f.ctx, "a", request{count: 1}); ok != tc.want || ok && ts.first == 0 {
				t.Errorf("%s: got %d, %t", name, ts, ok)
			}
		})
	}
	if four := []string{"a", "b", "c", "d"}; isMajority([]string{"a", "b", "b", "x"}, four) || !isMajority(four[1:], four) {
		t.Error("a majority of four voters is not three of them")
	}
}

// After a failure, the caller leaves the confirmation to the leader for a while, and then asks another voter.
func TestCallerReplacesADeadVoter(t *testing.T) {
	for _, dead := range []string{"a", "c"} {
		onDistantFixture(t, 10*ms, func(f *fixture, b *fakeNode) {
			f.nodes[dead].down.Store(true)
			b.fetchAskingVoters(f.ctx, "a", request{count: 1})
			f.nodes["a"].down.Store(false)
			before := f.nodes["a"].received.Load()
			if _, ok := b.fetchAskingVoters(f.ctx, "a", request{count: 1}); ok || f.nodes["a"].received.Load() != before {
				t.Errorf("after a failure of %s, the caller asks again at once", dead)
			}
			time.Sleep(askVotersPause)
			if _, ok := b.fetchAskingVoters(f.ctx, "a", request{count: 1}); !ok || f.nodes["d"].received.Load() != 1 {
				t.Errorf("after a failure of %s, the caller does not ask the next voter", dead)
			}
		})
	}
}

// The caller asks the voters only if that saves a round trip to a distant leader.
func TestCallerAsksVotersOnlyIfItHelps(t *testing.T) {
	for roundTrip, want := range map[time.Duration]bool{distantRoundTrip - 2: false, distantRoundTrip: true} {
		onDistantFixture(t, roundTrip, func(f *fixture, b *fakeNode) {
			if _, ok := b.fetchAskingVoters(f.ctx, "a", request{count: 1}); ok != want || (b.fetchSpacing() == roundTrip/fetchesPerRoundTrip) != want {
				t.Errorf("with a round trip of %v: asked the voters: %t, spacing %v", roundTrip, ok, b.fetchSpacing())
			}
			f.voters.set([]string{"a", "b", "c"})
			for range 2 {
				if _, err := b.fetchFromLeader(request{count: 1}); err != nil {
					f.t.Fatal(err)
				}
			}
			if _, ok := b.fetchAskingVoters(f.ctx, "a", request{count: 1}); ok {
				t.Error("a caller that forms a quorum with the leader asks the voters")
			}
		})
	}
}
