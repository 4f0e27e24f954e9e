package tso

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// fakeClock is a clock that only the test advances.
type fakeClock struct {
	mu   sync.Mutex
	wall time.Time
	mono time.Duration
}

func (c *fakeClock) Wall() time.Time     { c.mu.Lock(); defer c.mu.Unlock(); return c.wall }
func (c *fakeClock) Mono() time.Duration { c.mu.Lock(); defer c.mu.Unlock(); return c.mono }
func (c *fakeClock) pass(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall, c.mono = c.wall.Add(d), c.mono+d
}

func (c *fakeClock) jump(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall = c.wall.Add(d)
}

// bound fakes the timestamp bound in the meta group's log.
type bound struct {
	mu  sync.Mutex
	at  op.Timestamp
	err error
}

func (b *bound) raise(_ context.Context, until op.Timestamp) (op.Timestamp, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return 0, b.err
	}
	b.at = max(b.at, until)
	return b.at, nil
}

func newOracle(c clock.Clock, b *bound) *oracle {
	o := &oracle{clock: c, ahead: 2 * time.Second, jump: 24 * time.Hour, confirm: func(context.Context) error { return nil }, raise: b.raise}
	if err := o.lead(1, b.at, c.Wall()); err != nil {
		panic(err)
	}
	return o
}

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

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
	c, b := &fakeClock{wall: noon}, &bound{}
	var last op.Timestamp
	for _, jump := range []time.Duration{0, -5 * time.Hour, 3 * time.Hour, -time.Second, 0} {
		c.jump(jump)
		o := newOracle(c, b)
		for range 5000 {
			first := next(t, o, 3)
			if first <= last {
				t.Fatalf("%d was allocated after %d", first, last)
			}
			if b.mu.Lock(); first+2 >= b.at {
				t.Fatalf("%d was allocated, and the bound is %d", first+2, b.at)
			}
			b.mu.Unlock()
			last = first + 2
			c.pass(time.Millisecond)
		}
		o.close()
	}
}

// After the leadership has begun, time advances with the monotonic clock only.
func TestOracleIgnoresJumps(t *testing.T) {
	c, b := &fakeClock{wall: noon}, &bound{}
	o := newOracle(c, b)
	defer o.close()
	first := next(t, o, 1)
	c.jump(24 * time.Hour)
	c.pass(time.Second)
	if got := next(t, o, 1).UnixMilli() - first.UnixMilli(); got < 1000 || got > 1001 {
		t.Fatalf("a second later the clock is %d ms on", got)
	}
}

// While the oracle is ahead of the wall clock, as after a restart, only the counter advances.
func TestOracleAheadOfWallClock(t *testing.T) {
	c, b := &fakeClock{wall: noon}, &bound{at: op.FromUnixMilli(noon.Add(time.Hour).UnixMilli())}
	o := newOracle(c, b)
	defer o.close()
	a, z := next(t, o, 1), next(t, o, 1)
	if z != a+1 {
		t.Fatalf("%d came after %d", z, a)
	}
}

// Each change of leader advances the oracle. It slews back, so that the changes do not add up.
func TestOracleSlewsToWallClock(t *testing.T) {
	c, b := &fakeClock{wall: noon}, &bound{}
	ahead := func(o *oracle) int64 { return next(t, o, 1).UnixMilli() - c.Wall().UnixMilli() }
	for range 10 {
		o := newOracle(c, b)
		next(t, o, 1)
		o.close()
		c.pass(100 * time.Millisecond)
	}
	o := newOracle(c, b)
	defer o.close()
	was := ahead(o)
	if was < 5000 {
		t.Fatalf("ten changes have moved the clock by %d ms: the test shows nothing", was)
	}
	for range was / 10 { // 100 times the lead.
		c.pass(time.Second)
		is := ahead(o)
		if is > was || is < was-11 {
			t.Fatalf("within a second the clock went from %d to %d ms ahead", was, is)
		}
		was = is
	}
	if was != 0 {
		t.Errorf("the clock is still %d ms ahead", was)
	}
}

// Concurrent callers never get the same timestamp.
func TestOracleTimestampsAreUnique(t *testing.T) {
	c, b := &fakeClock{wall: noon}, &bound{}
	o := newOracle(c, b)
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
	c, b := &fakeClock{wall: noon}, &bound{}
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
	c.pass(time.Minute)
	if ts, err := o.Next(t.Context(), 1); err == nil {
		t.Fatalf("%d was allocated above a bound that could not be raised", ts)
	}
	o.follow()
	b.err = nil
	if _, err := o.Next(t.Context(), 1); !errors.Is(err, errNotLeader) {
		t.Fatalf("a follower answers %v", err)
	}
}

// A wall clock more than MaxJump ahead of the bound is rejected.
func TestOracleRejectsLargeClockJump(t *testing.T) {
	c, b := &fakeClock{wall: noon}, &bound{}
	o := newOracle(c, b)
	next(t, o, 1)
	o.close()
	c.jump(25 * time.Hour)
	if err := o.lead(2, b.at, c.Wall()); err == nil {
		t.Fatal("a jump by 25 hours was taken, and 24 are allowed")
	}
	if _, err := o.Next(t.Context(), 1); !errors.Is(err, errNotLeader) {
		t.Fatalf("after a refused start the clock answers %v", err)
	}
}

func TestCorrection(t *testing.T) {
	const h = time.Hour
	for _, c := range []struct {
		ahead []time.Duration
		want  time.Duration
	}{
		{nil, 0},                           // No other node responded.
		{[]time.Duration{-2 * h}, -2 * h},  // The earlier of two wins, because time cannot go back.
		{[]time.Duration{2 * h}, 0},        // The other node is wrong.
		{[]time.Duration{-h, -h}, -h},      // This node is wrong.
		{[]time.Duration{-h, 1}, 0},        // The first node is wrong.
		{[]time.Duration{-9 * h, -h}, -h},  // All differ.
		{[]time.Duration{1, 2, -h, -h}, 0}, // Two nodes are wrong.
	} {
		if got := correction(c.ahead); got != c.want {
			t.Errorf("%v: %v, want %v", c.ahead, got, c.want)
		}
	}
}

// A revocation or a change of leadership ends the fast path, and defeats an earlier attempt to
// enable it.
func TestOracleFastPath(t *testing.T) {
	epoch, other := partition.LeaderEpoch{Partition: 1, Term: 2, Epoch: 3}, partition.LeaderEpoch{Partition: 1, Term: 2, Epoch: 4}
	for name, end := range map[string]func(*oracle){
		"revoked":     (*oracle).revoke,
		"deposed":     (*oracle).follow,
		"leads again": func(o *oracle) { o.follow(); _ = o.lead(2, 0, o.clock.Wall()) },
	} {
		o := newOracle(&fakeClock{wall: noon}, &bound{})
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
		o.close()
	}
}
