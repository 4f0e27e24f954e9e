package tso

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func TestNewPredecessor(t *testing.T) {
	at := func(milli int64) op.Timestamp { return op.FromUnixMilli(noon.UnixMilli() + milli) }
	for name, tc := range map[string]struct {
		boundAhead time.Duration
		known      evidence
		highWater  op.Timestamp
		excess     time.Duration
	}{
		"incomplete":          {time.Second, evidence{seen: at(100)}, at(9000), slowBoundAhead},
		"large setting":       {time.Minute, evidence{}, at(9000), time.Minute},
		"seen":                {time.Second, evidence{seen: at(100), reserved: at(50), complete: true}, at(100), 0},
		"reserved":            {time.Second, evidence{seen: at(100), reserved: at(250), complete: true}, at(250), 150 * ms},
		"reserved past bound": {time.Second, evidence{seen: at(8900), reserved: at(9050), complete: true}, at(9000), 100 * ms},
		"reserved long ago":   {time.Second, evidence{seen: at(0), reserved: at(8000), complete: true}, at(8000), slowBoundAhead},
	} {
		s := &Service{cfg: Config{BoundAhead: tc.boundAhead}}
		tc.known.origin = 7
		if got, want := s.newPredecessor(at(9000), tc.known), (predecessor{at(9000), tc.highWater, tc.excess, 7}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestPredecessorContinues(t *testing.T) {
	exact := func(origins ...time.Duration) (all []originRange) {
		for _, o := range origins {
			all = append(all, originRange{o, o})
		}
		return all
	}
	for name, tc := range map[string]struct {
		origin, want time.Duration
		clocks       []originRange
	}{
		"no majority":                 {5, 5, exact(9)},
		"no majority and no witness":  {0, 9, exact(9)},
		"a majority that disagrees":   {5, 9, exact(9, 9)},
		"a majority that is in doubt": {5, 5, exact(1, 9)},
	} {
		if got := (predecessor{origin: tc.origin}).continuedAt(&clockPoll{members: 3, all: tc.clocks}); got != tc.want {
			t.Errorf("%s: the origin is %d, want %d", name, got, tc.want)
		}
	}
}

// The evidence is complete only with complete records from a majority of each group's witnesses.
func TestAskWitnessesNeedsMajorities(t *testing.T) {
	for _, tc := range []struct {
		voters, complete, partitionLeader string
		want                              bool
		took                              time.Duration
	}{
		{"abc", "ab", "e", true, 40 * ms},
		{"abc", "abc", "", false, 40 * ms},
		{"abc", "a", "e", false, 40 * ms},
		{"abcd", "ab", "e", false, 40 * ms},
		{"abcd", "abd", "e", true, 40 * ms},
		{"abcf", "abf", "e", false, pollTimeout},
		{"abf", "abf", "e", true, 40 * ms},
	} {
		onFixture(t, "abcdef", func(f *fixture) {
			f.setDelays("bcd", 10*ms)
			f.setDelays("e", 40*ms)
			f.setDelays("f", time.Hour)
			f.partitionLeader.set(tc.partitionLeader)
			for id, n := range f.nodes {
				n.witness.merge(record{complete: strings.Contains(tc.complete, id)})
			}
			var e evidence
			a := f.nodes["a"]
			took := timed(func() {
				e = a.askWitnesses(f.ctx, 1, map[uint32][]string{fsm.Meta: strings.Split(tc.voters, ""), 1: {"e"}})
			})
			if e.complete != tc.want || took != tc.took || a.received.Load() != 0 {
				t.Errorf("%+v: got %+v after %v", tc, e, took)
			}
		})
	}
}

// The evidence has the highest values of all responses, and the origin of the highest timestamp with an age.
func TestAskWitnessesCombinesRecords(t *testing.T) {
	onFixture(t, "abcdef", func(f *fixture) {
		time.Sleep(time.Minute)
		for id, r := range map[string]record{
			"a": {seen: f.in(-time.Second), age: 0},
			"b": {seen: f.in(time.Second), age: unknownAge, reserved: f.in(time.Hour)},
			"c": {seen: f.in(0), age: 20 * ms},
			"d": {seen: f.in(0), age: time.Second},
			"e": {seen: f.in(-time.Minute), reserved: f.in(0)},
		} {
			f.nodes[id].witness.merge(r)
		}
		f.setDelays("c", 2*ms)
		f.setDelays("de", 4*ms)
		f.nodes["f"].down.Store(true)
		a := f.nodes["a"]
		want := evidence{seen: f.in(time.Second), reserved: f.in(time.Hour), origin: wallOrigin(a.clock).low + 19*ms}
		if got := a.askWitnesses(f.ctx, 1, map[uint32][]string{fsm.Meta: f.state.MetaVoters}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// takeOver makes a the leader, and returns its first timestamp and how long that took.
func (f *fixture) takeOver() (first op.Timestamp, took time.Duration) {
	f.t.Helper()
	a := f.nodes["a"]
	f.metaLeader.set("a")
	a.OnLeader(1)
	for synctest.Wait(); !a.oracle.leads(); synctest.Wait() {
		if took > time.Minute {
			f.t.Fatal("the oracle does not start")
		}
		time.Sleep(ms)
		took += ms
	}
	return next(f.t, a.oracle, 1), took
}

// A new leader starts above all that its predecessor can have returned, and waits until then.
func TestTakeoverStartsAboveTheHighWaterMark(t *testing.T) {
	for name, tc := range map[string]struct {
		incomplete                        bool
		reserved, last, clocks, highWater time.Duration
		took                              time.Duration
	}{
		"witnessed":             {},
		"not witnessed":         {incomplete: true, highWater: 2 * time.Second, took: 2 * time.Second},
		"reserved":              {reserved: lagMax, highWater: lagMax, took: lagMax},
		"fast path":             {last: time.Second, clocks: -time.Hour, highWater: time.Second},
		"reserved, clocks back": {reserved: 100 * ms, clocks: -time.Hour, highWater: 100 * ms, took: 100 * ms},
	} {
		onFixture(t, "abc", func(f *fixture) {
			f.onePartition()
			f.partitionLeader.set("c")
			f.setClocks("abc", tc.clocks)
			f.bound.at, f.nodes["c"].last = f.in(2*time.Second), f.in(tc.last)
			f.nodes["a"].witness.merge(record{complete: true})
			f.nodes["b"].witness.merge(record{seen: f.in(0), reserved: f.in(tc.reserved), complete: !tc.incomplete})
			highWater := f.in(tc.highWater)
			if first, took := f.takeOver(); first != highWater+1 || took != tc.took {
				t.Errorf("%s: the first timestamp is %d after %v, want %d after %v", name, first, took, highWater+1, tc.took)
			}
			if got := f.logged("waited for the timestamp bound"); (got > 0) != tc.incomplete {
				t.Errorf("%s: the wait was logged %d times", name, got)
			}
		})
	}
}

// A new leader allocates nothing until the leader of the only partition has revoked the fast path.
func TestTakeoverWaitsForRevocation(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		f.onePartition()
		const leaderless = 2*revokeTimeout + 500*ms
		time.AfterFunc(leaderless, func() { f.partitionLeader.set("b") })
		if _, took := f.takeOver(); took < leaderless || took > leaderless+revokeRetryMax {
			t.Errorf("the oracle started after %v, and the partition got a leader after %v", took, leaderless)
		}
		if calls, want := f.nodes["c"].revokeCalls.Load(), int64(leaderless/revokeRetryMax); calls < want || calls > want+20 {
			t.Errorf("a node got %d calls, want about %d", calls, want)
		}
	})
}

// A new leader does not start at its own wall clock while the others cannot outvote it.
func TestTakeoverNeedsClocksOrAWitness(t *testing.T) {
	for name, tc := range map[string]struct {
		voters, down string
		witness      bool
		waits        bool
	}{
		"alone":                     {"abc", "bcde", false, true},
		"half of the voters":        {"abcd", "cde", false, true},
		"alone with a witness":      {"abc", "bcde", true, false},
		"as many as a voter quorum": {"abc", "cde", false, false},
		"a majority of the members": {"abcde", "de", false, false},
	} {
		onFixture(t, "abcde", func(f *fixture) {
			f.voters.set(strings.Split(tc.voters, ""))
			f.setClocks("a", time.Hour)
			if tc.witness {
				f.nodes["a"].witness.observe(f.in(0), 0)
			}
			for id := range strings.SplitSeq(tc.down, "") {
				f.nodes[id].down.Store(true)
				time.AfterFunc(time.Second-ms, func() { f.nodes[id].down.Store(false) })
			}
			if first, took := f.takeOver(); (took == time.Second) != tc.waits || first > f.in(ms) {
				t.Errorf("%s: the oracle started after %v, %d ms ahead", name, took, first.UnixMilli()-time.Now().UnixMilli())
			}
		})
	}
}

// After the wait for the bound, the poll with more clocks decides.
func TestTakeoverPollsAgainAfterWaiting(t *testing.T) {
	for returns, want := range map[bool]time.Duration{true: time.Hour, false: 0} {
		onFixture(t, "abc", func(f *fixture) {
			f.bound.at = f.in(time.Second)
			f.nodes["c"].down.Store(true)
			time.AfterFunc(500*ms, func() {
				f.setClocks("bc", time.Hour)
				f.nodes["c"].down.Store(!returns)
				f.setClocks("a", 2*time.Hour)
			})
			a := f.nodes["a"]
			if err := a.takeOver(f.ctx, 1); err != nil || a.Approximate() != f.in(want) {
				t.Errorf("the oracle starts %d ms ahead, want %v: %v", a.Approximate().UnixMilli()-time.Now().UnixMilli(), want, err)
			}
		})
	}
}

func TestTakeoverEndsWithTheLeadership(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		f.bound.at = f.in(time.Second)
		a := f.nodes["a"]
		a.OnLeader(1)
		time.Sleep(500 * ms)
		a.stopLeading()
		if a.oracle.leads() || len(a.fatal) > 0 {
			t.Error("a leader that was deposed during its wait has started or failed")
		}
	})
}

func TestTakeoverFails(t *testing.T) {
	for name, spoil := range map[string]func(*fakeNode){
		"unreadable bound": func(n *fakeNode) { n.readErr = errors.New("damaged") },
		"clock far ahead":  func(n *fakeNode) { n.clock.Set(367 * 24 * time.Hour) },
	} {
		onFixture(t, "a", func(f *fixture) {
			a := f.nodes["a"]
			f.bound.at = f.in(0)
			spoil(a)
			a.OnLeader(1)
			synctest.Wait()
			if a.oracle.leads() || len(a.fatal) == 0 {
				t.Errorf("%s: the node continues", name)
			}
		})
	}
}

func TestTakeoverLogsALargeGap(t *testing.T) {
	for gap, want := range map[time.Duration]int{0: 0, gapLoggedFrom - ms: 0, gapLoggedFrom: 1, 365 * 24 * time.Hour: 1} {
		onFixture(t, "a", func(f *fixture) {
			time.Sleep(time.Hour)
			if gap > 0 {
				f.bound.at = f.in(-gap)
			}
			f.takeOver()
			if got := f.logged("ahead of the last stored timestamp"); got != want {
				t.Errorf("a gap of %v was logged %d times", gap, got)
			}
		})
	}
}

// The only partition changes its leader between the revocation and the query, as in a planned stop.
func TestTakeoverFollowsThePartitionsLeader(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		f.onePartition()
		f.partitionLeader.set("c")
		f.setDelays("c", 10*ms)
		time.AfterFunc(ms, func() { f.partitionLeader.set("") })
		time.AfterFunc(30*ms, func() { f.partitionLeader.set("b") })
		last := f.in(200 * ms)
		f.bound.at, f.nodes["b"].last = f.in(2*time.Second), last
		for _, n := range f.nodes {
			n.witness.merge(record{seen: f.in(0), complete: true})
		}
		if first, took := f.takeOver(); first <= last || took > 100*ms {
			t.Errorf("the first timestamp is %d after %v, want one above %d without a wait for the bound", first, took, last)
		}
	})
}
