package tso

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
)

// A reading moves towards the own clock only if the two may be equal, and by no more than the trust.
func TestPollTrustsOwnClock(t *testing.T) {
	for _, tc := range []struct{ reading, want originRange }{
		{originRange{95, 108}, originRange{100, 102}},
		{originRange{50, 150}, originRange{60, 140}},
		{originRange{102, 150}, originRange{102, 140}},
		{originRange{103, 150}, originRange{103, 150}},
		{originRange{50, 100}, originRange{60, 100}},
		{originRange{50, 99}, originRange{50, 99}},
	} {
		poll := &clockPoll{own: originRange{100, 102}, trust: 10}
		poll.add(tc.reading)
		if poll.all[0] != tc.want {
			t.Errorf("%v has become %v, want %v", tc.reading, poll.all[0], tc.want)
		}
	}
}

// slowClock is a clock whose wall time takes two milliseconds to read.
type slowClock struct{ clock.Clock }

func (c slowClock) Wall() time.Time {
	time.Sleep(ms)
	defer time.Sleep(ms)
	return c.Clock.Wall()
}

// The range of a reading contains the true origin, and is as wide as the reading took.
func TestReadingsCoverTheirDelay(t *testing.T) {
	onFixture(t, "ab", func(f *fixture) {
		time.Sleep(time.Minute)
		a := f.nodes["a"]
		origin := time.Duration(noon.UnixNano())
		if got, want := wallOrigin(slowClock{a.clock}), (originRange{origin - ms, origin + ms}); got != want {
			t.Errorf("the own clock is at %v, want %v", got, want)
		}
		f.setDelays("b", 20*ms)
		if got, want := *a.readWallClock(f.ctx, "b"), (originRange{origin - 10*ms, origin + 11*ms}); got != want {
			t.Errorf("the other clock is at %v, want %v", got, want)
		}
	})
}

// A poll ends when a majority agrees, or a short time after a majority has responded.
func TestPollEnds(t *testing.T) {
	for name, tc := range map[string]struct {
		b, c, d time.Duration // The offsets of the clocks that respond after 10, 20 and 60 ms.
		took    time.Duration
		clocks  int
	}{
		"all agree":          {0, 0, 0, 20 * ms, 3},
		"just agree":         {44 * ms, 0, 0, 20 * ms, 3},
		"one is wrong":       {time.Hour, 0, 0, 60 * ms, 4},
		"no majority agrees": {time.Hour, 0, time.Hour, 20*ms + minorityWaitMax, 4},
	} {
		onFixture(t, "abcde", func(f *fixture) {
			for id, v := range map[string][2]time.Duration{"b": {10 * ms, tc.b}, "c": {20 * ms, tc.c}, "d": {60 * ms, tc.d}, "e": {time.Hour}} {
				f.setDelays(id, v[0])
				f.setClocks(id, v[1])
			}
			var poll *clockPoll
			took := timed(func() { poll = f.nodes["a"].pollWallClocks(f.ctx, f.state.Members(), agreementMax) })
			if took != tc.took || len(poll.all) != tc.clocks || poll.members != 5 {
				t.Errorf("%s: the poll has %d of %d clocks after %v", name, len(poll.all), poll.members, took)
			}
		})
	}
}

// Clocks that are no majority of the members do not move cluster time.
func TestMinorityDoesNotSteer(t *testing.T) {
	onFixture(t, "abcd", func(f *fixture) {
		f.takeOver()
		f.nodes["c"].down.Store(true)
		f.nodes["d"].down.Store(true)
		f.setClocks("ab", time.Hour)
		if ts := next(f.t, f.nodes["a"].oracle, 1); ts > f.in(ms) {
			t.Errorf("two of four clocks have moved cluster time by %d ms", ts.UnixMilli()-time.Now().UnixMilli())
		}
	})
}

// The leader polls every five seconds, and every second while its own clock disagrees.
func TestPollIntervals(t *testing.T) {
	for own, want := range map[time.Duration]int64{agreementMax: 4, agreementMax + ms: 20, -time.Hour: 20} {
		onFixture(t, "abc", func(f *fixture) {
			f.takeOver()
			f.setClocks("a", own)
			before := f.nodes["b"].received.Load()
			time.Sleep(20 * time.Second)
			synctest.Wait()
			if polls := f.nodes["b"].received.Load() - before; polls != want {
				t.Errorf("with a clock that is off by %v, the leader polled %d times in 20 s, want %d", own, polls, want)
			}
			if r := f.nodes["b"].witness.get(); r.seen != f.in(0) || f.logged(`"level":"warn"`)+f.logged(`"level":"error"`) > 0 {
				t.Errorf("at %d, a member has the record %+v, and the log is %q", f.in(0), r, f.log.String())
			}
		})
	}
}

func TestJumpBeyondTheLimitIsLogged(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		f.takeOver()
		f.setClocks("a", 400*24*time.Hour)
		time.Sleep(30 * time.Second)
		if got := f.logged("does not follow the wall clocks"); got != 1 {
			t.Errorf("the refusal was logged %d times", got)
		}
	})
}

func TestOffsetNeedsRecentTime(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		a := f.nodes["a"]
		if _, ok := a.Offset(); ok {
			t.Error("a new node knows its offset")
		}
		a.witness.observe(f.in(time.Minute), 0)
		time.Sleep(15 * time.Second)
		if offset, ok := a.Offset(); !ok || offset != time.Minute {
			t.Errorf("got %v, %t", offset, ok)
		}
		time.Sleep(ms)
		if _, ok := a.Offset(); ok {
			t.Error("the node relies on an old time")
		}
	})
}

// A node trusts its own clock until a recent poll has outvoted it.
func TestAhead(t *testing.T) {
	const h = time.Hour
	for name, tc := range map[string]struct {
		own, others time.Duration // The clocks at the poll. Cluster time is right.
		down        bool
		later, step time.Duration // The time since the poll, and the step of the own clock since.
		want        time.Duration
		current     bool
	}{
		"all within the tolerance":           {own: -offsetTolerance, others: -offsetTolerance, current: true},
		"all beyond the tolerance":           {own: -offsetTolerance - 2*ms, others: -offsetTolerance - 2*ms, want: offsetTolerance + 2*ms, current: true},
		"own clock behind":                   {own: -h, current: true},
		"others just behind":                 {own: -h, others: -offsetTolerance - ms, current: true},
		"own clock ahead":                    {own: h, others: -h, want: h - ms, current: true},
		"own clock right":                    {others: -h, current: true},
		"no majority":                        {own: -h, down: true, want: h},
		"poll is due":                        {own: -h, later: pollInterval},
		"poll is just valid":                 {own: -h, later: offsetAgeMax},
		"poll is too old":                    {own: -h, later: offsetAgeMax + ms, want: h},
		"small step back":                    {own: -h, step: -offsetTolerance, current: true},
		"large step back":                    {own: -h, step: -h, want: 2 * h},
		"own clock corrected, others behind": {own: h, others: -h, step: -2 * h / 3, want: h - ms},
		"own clock corrected":                {own: 2 * h, step: -h},
	} {
		onFixture(t, "abc", func(f *fixture) {
			time.Sleep(time.Minute)
			a := f.nodes["a"]
			f.setClocks("a", tc.own)
			f.setClocks("bc", tc.others)
			f.nodes["b"].down.Store(tc.down)
			f.nodes["c"].down.Store(tc.down)
			a.pollWallClocks(f.ctx, f.state.Members(), agreementMax)
			time.Sleep(tc.later)
			f.setClocks("a", tc.own+tc.step)
			a.witness.observe(f.in(0), 0)
			ahead, wall := a.Ahead()
			if _, current := a.lastPoll.correction(a.clock); ahead != tc.want || ahead > 0 && time.Since(wall) != ahead || current != tc.current {
				t.Errorf("%s: cluster time is %v ahead of %v, want %v; the poll is current: %t", name, ahead, wall, tc.want, current)
			}
		})
	}
}

// Before it has heard from a leader, a node derives the offset from the stored bound.
func TestAheadAtStart(t *testing.T) {
	onFixture(t, "a", func(f *fixture) {
		f.bound.at = f.in(time.Hour + DefaultBoundAhead)
		if ahead, _ := f.nodes["a"].Ahead(); ahead != time.Hour {
			t.Errorf("cluster time is %v ahead", ahead)
		}
	})
}

// A follower polls only while its clock disagrees, and logs only a large offset.
func TestWatchOffset(t *testing.T) {
	for _, tc := range []struct {
		clocks string
		behind time.Duration
		polls  int64
		log    string
	}{
		{"a", offsetTolerance, 0, ""},
		{"abc", offsetLoggedFrom - ms, 3, ""},
		{"a", offsetLoggedFrom, 3, "this node's wall clock differs"},
		{"abc", offsetLoggedFrom, 3, "cluster time is 5s ahead of the wall clocks; for the next 10s"},
	} {
		onFixture(t, "abc", func(f *fixture) {
			a := f.nodes["a"]
			f.setClocks(tc.clocks, -tc.behind)
			a.witness.observe(f.in(0), 0)
			go a.watchOffset(f.ctx)
			time.Sleep(14500 * ms)
			polls, warnings := f.nodes["b"].received.Load(), f.logged("warn")
			if polls != tc.polls || warnings != min(len(tc.log), 1) || warnings > 0 && f.logged(tc.log) != 1 {
				t.Errorf("%+v: %d polls, and the log is %q", tc, polls, f.log.String())
			}
		})
	}
}

// A correction counts from the poll that began it.
func TestCorrectionBeginsAtThePoll(t *testing.T) {
	for correction, want := range map[time.Duration]time.Duration{-time.Minute: -time.Second, lagMax: ms} {
		b := timeBase{origin: time.Hour}
		b.steer(time.Hour, originRange{time.Hour + correction, time.Hour + correction})
		if moved := b.originAt(time.Hour+2*time.Second) - time.Hour; moved != want {
			t.Errorf("two seconds of a correction by %v have moved the origin by %v, want %v", correction, moved, want)
		}
	}
}

// The leader follows a step of up to MaxJump, however long it has run, and tells the members at once.
func TestStepReachesTheMembers(t *testing.T) {
	for step, follows := range map[time.Duration]bool{time.Minute: true, time.Minute + 4*time.Second: false} {
		onFixture(t, "abc", func(f *fixture) {
			time.Sleep(time.Hour)
			a := f.nodes["a"]
			a.oracle.jump = time.Minute
			f.takeOver()
			f.setClocks("abc", step)
			next(f.t, a.oracle, 1)
			synctest.Wait()
			if offset, _ := f.nodes["b"].Offset(); (offset == 0) != follows || (f.logged("cluster time follows them") == 1) != follows {
				t.Errorf("after a step of %v, a member has the offset %v, and the log is %q", step, offset, f.log.String())
			}
		})
	}
}
