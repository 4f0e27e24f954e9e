package tso

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// bound fakes the timestamp bound in the meta group's log.
type bound struct {
	mu  sync.Mutex
	at  op.Timestamp
	err error
	// takes is the time.Duration of a proposal.
	takes atomic.Int64
}

func (b *bound) raise(until op.Timestamp) (op.Timestamp, error) {
	if until != 0 {
		time.Sleep(time.Duration(b.takes.Load()))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return 0, b.err
	}
	b.at = max(b.at, until)
	return b.at, nil
}

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// inBubble runs a test in virtual time, with a wall clock that starts at noon.
func inBubble(t *testing.T, test func(*testing.T, *steppedClock)) {
	synctest.Test(t, func(t *testing.T) {
		c := &steppedClock{Skewed: clocktest.Skew(clock.Real())}
		c.step(time.Until(noon))
		test(t, c)
	})
}

type steppedClock struct {
	*clocktest.Skewed
	offset time.Duration
}

func (c *steppedClock) step(d time.Duration) {
	c.offset += d
	c.Set(c.offset)
}

// newOracle returns an oracle that starts above the bound, at the wall clock.
func newOracle(c clock.Clock, b *bound) *oracle {
	o := &oracle{
		clock: c, jump: 24 * time.Hour, confirm: func(context.Context) error { return nil }, raise: b.raise,
		witness: newWitness(c), pollWanted: make(chan struct{}, 1),
	}
	if err := leadAtBound(o, 1, b.at); err != nil {
		panic(err)
	}
	return o
}

func leadAtBound(o *oracle, term uint64, bound op.Timestamp) error {
	return o.lead(leadership{term: term, bound: bound, highWater: bound, origin: wallOrigin(o.clock).low, reach: reach{least: 2 * time.Second}})
}

// pollOf returns the poll of a cluster whose other nodes' clocks are ahead of c by the given amounts.
func pollOf(c clock.Clock, members int, ahead ...time.Duration) *clockPoll {
	own := wallOrigin(c)
	poll := &clockPoll{members: members, own: own, all: []originRange{own}}
	for _, d := range ahead {
		poll.add(originRange{own.low + d, own.high + d})
	}
	return poll
}

// aheadMilli returns how far a new timestamp is ahead of the wall clock.
func aheadMilli(t *testing.T, o *oracle) int64 {
	t.Helper()
	return next(t, o, 1).UnixMilli() - o.clock.Wall().UnixMilli()
}

func next(t *testing.T, o *oracle, n int) op.Timestamp {
	t.Helper()
	first, err := o.Next(t.Context(), n)
	if err != nil {
		t.Fatal(err)
	}
	return first
}

// After a restart, timestamps are above all earlier ones, whatever the wall clock did.
func TestOracleNeverGoesBack(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		b := &bound{}
		var last op.Timestamp
		for _, jump := range []time.Duration{0, -5 * time.Hour, 8 * time.Hour, -time.Second, 0} {
			c.step(jump)
			o := newOracle(c, b)
			for range 3000 {
				first := next(t, o, 3)
				synctest.Wait()
				if first <= last || first+2 >= b.at {
					t.Fatalf("%d was allocated after %d, and the bound is %d", first, last, b.at)
				}
				last = first + 2
				time.Sleep(time.Millisecond)
			}
			o.close()
		}
	})
}

// After a step of its own wall clock, the oracle allocates nothing until a poll has shown whether the
// majority has stepped too.
func TestOracleAwaitsPollAfterStep(t *testing.T) {
	for name, tc := range map[string]struct {
		others    time.Duration
		wantAhead int64
	}{
		"all clocks": {0, 0},
		"own clock":  {-time.Hour, -time.Hour.Milliseconds()},
	} {
		inBubble(t, func(t *testing.T, c *steppedClock) {
			o := newOracle(c, &bound{})
			defer o.close()
			c.step(time.Hour)
			go func() {
				<-o.pollWanted
				_, _ = o.steer(pollOf(c, 3, tc.others, tc.others))
			}()
			if got := aheadMilli(t, o); got != tc.wantAhead {
				t.Errorf("%s: the first timestamp is %d ms ahead, want %d", name, got, tc.wantAhead)
			}
		})
	}
}

// Cluster time converges at half speed from above, and at the rate of NTP from slightly below.
func TestOracleConverges(t *testing.T) {
	for _, tc := range []struct{ step, takes time.Duration }{
		{-16 * time.Second, 32 * time.Second},
		{100 * time.Millisecond, 200 * time.Second},
	} {
		inBubble(t, func(t *testing.T, c *steppedClock) {
			o := newOracle(c, &bound{})
			defer o.close()
			c.step(tc.step)
			if step, err := o.steer(pollOf(c, 1)); step != 0 || err != nil {
				t.Fatal(step, err)
			}
			for i, want := range []time.Duration{-tc.step / 2, 0, 0} {
				time.Sleep(tc.takes / 2)
				if got := aheadMilli(t, o); got != want.Milliseconds() {
					t.Errorf("step of %v: %d ms ahead at check %d, want %v", tc.step, got, i, want)
				}
			}
		})
	}
}

// Clients that exhaust the counter wait instead of moving cluster time ahead.
func TestOracleLimitsBursts(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		o := newOracle(c, &bound{})
		defer o.close()
		for range 2000 {
			next(t, o, 1<<op.CounterBits)
		}
		if got := aheadMilli(t, o); got > burstMilli+1 {
			t.Errorf("cluster time is %d ms ahead", got)
		}
	})
}

// A confirmation that arrives in a later leadership of the same node does not validate a timestamp.
func TestOracleRejectsConfirmationOfLaterTerm(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		b := &bound{}
		o := newOracle(c, b)
		defer o.close()
		o.confirm = func(context.Context) error {
			o.follow()
			return leadAtBound(o, 3, b.at)
		}
		if ts, err := o.Next(t.Context(), 1); !errors.Is(err, errNotLeader) {
			t.Fatal(ts, err)
		}
	})
}

// Concurrent callers never get the same timestamp.
func TestOracleTimestampsAreUnique(t *testing.T) {
	inBubble(t, testTimestampsAreUnique)
}

func testTimestampsAreUnique(t *testing.T, c *steppedClock) {
	o := newOracle(c, &bound{})
	defer o.close()
	var mu sync.Mutex
	seen := map[op.Timestamp]bool{}
	var callers sync.WaitGroup
	for n := 1; n <= 8; n++ {
		callers.Go(func() {
			for range 300 {
				first := next(t, o, n)
				mu.Lock()
				for i := range n {
					if ts := first + op.Timestamp(i); seen[ts] {
						t.Errorf("%d was allocated twice", ts)
					} else {
						seen[ts] = true
					}
				}
				mu.Unlock()
			}
		})
	}
	callers.Wait()
}

// The oracle allocates nothing without confirmed leadership, or above a bound that it cannot raise.
func TestOracleRefuses(t *testing.T) {
	inBubble(t, testOracleRefuses)
}

func testOracleRefuses(t *testing.T, c *steppedClock) {
	b := &bound{}
	o := newOracle(c, b)
	defer o.close()
	next(t, o, 1)
	deposed := errors.New("deposed")
	o.confirm = func(context.Context) error { return deposed }
	if _, err := o.Next(t.Context(), 1); !errors.Is(err, deposed) {
		t.Fatalf("a deposed leader answers %v", err)
	}
	o.confirm = func(context.Context) error { return nil }
	b.err = errors.New("no quorum")
	time.Sleep(time.Minute)
	if ts, err := o.Next(t.Context(), 1); err == nil {
		t.Fatalf("%d was allocated above a bound that could not be raised", ts)
	}
	o.follow()
	b.err = nil
	if _, err := o.Next(t.Context(), 1); !errors.Is(err, errNotLeader) {
		t.Fatalf("a follower answers %v", err)
	}
}

// Neither a running nor a new leader follows wall clocks that are more than MaxJump ahead of the bound.
func TestOracleRejectsLargeClockJump(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		b := &bound{}
		o := newOracle(c, b)
		before := next(t, o, 1)
		c.step(25 * time.Hour)
		if _, err := o.steer(pollOf(c, 1)); err == nil || next(t, o, 1) != before+1 {
			t.Fatalf("the leader followed a jump by 25 hours, and 24 are allowed: %v", err)
		}
		o.close()
		if err := leadAtBound(o, 2, b.at); err == nil {
			t.Fatal("a new leader took a jump by 25 hours, and 24 are allowed")
		}
		if _, err := o.Next(t.Context(), 1); !errors.Is(err, errNotLeader) {
			t.Fatalf("after a refused start the clock answers %v", err)
		}
	})
}

// The agreed range always includes a right clock, if the wrong ones are a minority.
func TestAgreedRange(t *testing.T) {
	const h = time.Hour
	inBubble(t, func(t *testing.T, c *steppedClock) {
		for _, tc := range []struct {
			members   int
			ahead     []time.Duration
			low, high time.Duration
		}{
			{1, nil, 0, 0},
			{3, []time.Duration{-h}, -h, 0},      // Either node may be the wrong one.
			{3, []time.Duration{-h, -h}, -h, -h}, // This node is wrong.
			{3, []time.Duration{h, 0}, 0, 0},     // The first node is wrong.
			{3, []time.Duration{-9 * h, -h}, -h, -h},
			{4, []time.Duration{0, h, h}, 0, h},
			{5, []time.Duration{h, h}, 0, h}, // The majority of the responses is not one of the members.
			{5, []time.Duration{h, h, 0, 0}, 0, 0},
		} {
			poll := pollOf(c, tc.members, tc.ahead...)
			if got, want := poll.agreed(), (originRange{poll.own.low + tc.low, poll.own.low + tc.high}); got != want {
				t.Errorf("%v of %d members: %v, want %v", tc.ahead, tc.members, got, want)
			}
		}
	})
}

// A revocation or a change of leadership ends the fast path, and defeats an earlier attempt to
// enable it.
func TestOracleFastPath(t *testing.T) {
	epoch, other := partition.LeaderEpoch{Partition: 1, Term: 2, Epoch: 3}, partition.LeaderEpoch{Partition: 1, Term: 2, Epoch: 4}
	for name, end := range map[string]func(*oracle){
		"revoked":     (*oracle).revoke,
		"deposed":     (*oracle).follow,
		"leads again": func(o *oracle) { o.follow(); _ = leadAtBound(o, 2, 0) },
	} {
		inBubble(t, func(t *testing.T, c *steppedClock) {
			o := newOracle(c, &bound{})
			defer o.close()
			next(t, o, 1) // Raises the bound, which the fast path does not wait for.
			asked := o.revocationCount()
			o.enable(epoch, asked)
			first, ok := o.nextLocal(epoch, 2)
			if _, otherOK := o.nextLocal(other, 1); !ok || otherOK || next(t, o, 1) < first+2 {
				t.Fatal(first, ok, otherOK)
			}
			end(o)
			if _, ok := o.nextLocal(epoch, 1); ok {
				t.Errorf("%s, and it still takes timestamps", name)
			}
			if o.enable(epoch, asked); o.enabled(epoch) {
				t.Errorf("%s, but an earlier confirmation enabled the fast path", name)
			}
		})
	}
}

// No timestamp reaches the bound, and a bound that an earlier leadership proposed does not count.
func TestOracleStaysBelowTheBound(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		now := op.FromUnixMilli(noon.UnixMilli())
		o, results := newOracle(c, &bound{}), make(chan error)
		defer o.close()
		defer close(results)
		o.raise = func(until op.Timestamp) (op.Timestamp, error) { return until, <-results }
		lead := func(term uint64) {
			if err := o.lead(leadership{term: term, bound: now + 10, origin: wallOrigin(c).low, reach: reach{least: time.Second}}); err != nil {
				t.Fatal(err)
			}
		}
		allocates := func(n int) bool {
			_, wait, err := o.take(&request{count: uint64(n)})
			return wait == nil && err == nil
		}
		lead(1)
		if allocates(11) || !allocates(10) || allocates(1) {
			t.Error("the oracle does not allocate exactly the ten timestamps below its bound")
		}
		results <- errNoQuorum
		synctest.Wait()
		if allocates(1) {
			t.Error("the oracle uses a bound whose proposal has failed")
		}
		lead(3)
		results <- nil
		synctest.Wait()
		if allocates(11) {
			t.Error("the oracle uses a bound that it proposed in an earlier term")
		}
	})
}

// The fast path returns nothing where an ordinary request would wait or fail.
func TestFastPathDoesNotWait(t *testing.T) {
	epoch := partition.LeaderEpoch{Partition: 1, Term: 1}
	for name, spoil := range map[string]func(*oracle, *steppedClock){
		"beyond the bound": func(*oracle, *steppedClock) { time.Sleep(time.Minute) },
		"after a step":     func(_ *oracle, c *steppedClock) { c.step(lagMax + 1) },
		"after a burst":    func(o *oracle, _ *steppedClock) { o.nextLocal(epoch, (burstMilli+1)<<op.CounterBits) },
		"follower":         func(o *oracle, _ *steppedClock) { o.follow(); o.enable(epoch, o.revocationCount()) },
	} {
		inBubble(t, func(t *testing.T, c *steppedClock) {
			o := newOracle(c, &bound{})
			defer o.close()
			next(t, o, 1)
			o.enable(epoch, o.revocationCount())
			spoil(o, c)
			if ts, ok := o.nextLocal(epoch, 1); ok {
				t.Errorf("%s: got %d", name, ts)
			}
		})
	}
}

// A lag of up to lagMax is made up gradually, without a wait, and a larger one with a step.
func TestOracleStepsBeyondLagMax(t *testing.T) {
	for lag, want := range map[time.Duration]time.Duration{lagMax: 0, lagMax + ms: lagMax + ms} {
		inBubble(t, func(t *testing.T, c *steppedClock) {
			time.Sleep(time.Minute)
			o := newOracle(c, &bound{})
			defer o.close()
			next(t, o, 1)
			c.step(lag)
			_, first, _ := o.take(&request{count: 1})
			_, second, _ := o.take(&request{count: 1})
			if step, _ := o.steer(pollOf(c, 1)); step != want || (first != nil) != (want > 0) || first != second {
				t.Errorf("a lag of %v causes a step of %v, and allocations wait: %t", lag, step, first != nil)
			}
			c.step(time.Hour)
			_, wait, _ := o.take(&request{count: 1})
			if wait == nil {
				t.Fatalf("after a lag of %v, the oracle ignores a step", lag)
			}
			o.follow()
			<-wait.done
		})
	}
}

// The oracle does not wait for a poll at each step of a clock that the majority has outvoted.
func TestOracleIgnoresOutvotedClock(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		o := newOracle(c, &bound{})
		defer o.close()
		next(t, o, 1)
		c.step(time.Hour)
		_, _ = o.steer(pollOf(c, 3, -time.Hour, -time.Hour))
		c.step(time.Hour)
		if _, wait, err := o.take(&request{count: 1}); wait != nil || err != nil {
			t.Errorf("the allocation waits: %v", err)
		}
	})
}

func TestOracleLimits(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		time.Sleep(time.Minute)
		b := &bound{}
		o := newOracle(c, b)
		defer o.close()
		next(t, o, burstMilli<<op.CounterBits+1)
		if took := timed(func() { next(t, o, 1); next(t, o, 1) }); took != burstMilli*ms {
			t.Errorf("after a burst, the oracle waited for %v", took)
		}
		for _, beyond := range []time.Duration{0, ms} {
			now := op.FromUnixMilli(c.Wall().UnixMilli())
			if err := leadAtBound(o, 2, now.Add(-(o.jump + beyond).Milliseconds())); (err != nil) != (beyond > 0) {
				t.Errorf("a jump of %v beyond the limit: %v", beyond, err)
			}
		}
		o.follow()
		before := b.at
		o.maintain(reach{least: 10_000 * 24 * time.Hour})
		synctest.Wait()
		if b.at != before {
			t.Error("a follower has raised the bound")
		}
		if err := o.lead(leadership{term: 3, bound: op.MaxTimestamp, highWater: op.MaxTimestamp - 2, reach: reach{least: time.Second}}); err != nil {
			t.Fatal(err)
		}
		if g, wait, err := o.take(&request{count: 2}); err == nil {
			t.Errorf("at the end of time: %+v, %v", g, wait)
		}
	})
}

// Allocations near the bound share one proposal.
func TestOracleProposesOneBoundAtATime(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		o := newOracle(c, &bound{})
		defer o.close()
		o.raise = func(until op.Timestamp) (op.Timestamp, error) {
			time.Sleep(ms)
			return until, nil
		}
		_, first, _ := o.take(&request{count: 1})
		if _, second, _ := o.take(&request{count: 1}); first == nil || second != first {
			t.Error("the two allocations do not wait for the same proposal")
		}
	})
}

// A leader whose first commit was slow sets its first bound far enough ahead to outlast the proposal.
func TestFirstBoundAllowsForSlowCommits(t *testing.T) {
	inBubble(t, func(t *testing.T, c *steppedClock) {
		const commit = 3 * time.Second
		b := &bound{}
		b.takes.Store(int64(commit))
		o := newOracle(c, b)
		defer o.close()
		err := o.lead(leadership{term: 2, origin: wallOrigin(c).low, reach: reach{least: 2 * time.Second, most: slowBoundAhead}, commitTook: commit})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := o.Next(t.Context(), 1); err != nil || time.Since(began) > commit {
			t.Errorf("the first timestamp took %v, want %v: %v", time.Since(began), commit, err)
		}
	})
}
