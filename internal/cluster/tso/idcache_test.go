package tso

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
)

// countingSource issues timestamps and counts the requests.
type countingSource struct {
	mu    sync.Mutex
	last  op.Timestamp
	asked int
}

func (r *countingSource) Now(_ context.Context, n int) (op.Timestamp, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	first := r.last + 1
	r.last += op.Timestamp(n)
	return first, nil
}

// IDs are unique, and cached ones expire quickly.
func TestIDCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &countingSource{}
		c := &IDCache{Allocate: r.Now, BlockSize: 16, MaxAge: 50 * time.Millisecond}
		var mu sync.Mutex
		seen := map[op.TxnID]bool{}
		take := func() op.Timestamp {
			id, err := c.Next(t.Context())
			mu.Lock()
			defer mu.Unlock()
			if err != nil || id == 0 || seen[id] {
				t.Errorf("%v %v, seen %v", id, err, seen[id])
			}
			seen[id] = true
			return id
		}
		for range c.BlockSize {
			take()
		}
		if r.asked != 1 {
			t.Errorf("asked %d times", r.asked)
		}
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 100 {
					take()
				}
			})
		}
		wg.Wait()
		take()
		time.Sleep(c.MaxAge + 1)
		before := r.last
		if id := take(); id <= before {
			t.Error("an id that is too old:", id)
		}
	})
}

// Only the first two calls, which learn the round trip, and one after a long pause wait for the oracle, and an unused cache asks nothing.
func TestIDCacheRefillsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 100 * time.Millisecond
		r := &countingSource{}
		c := &IDCache{BlockSize: 16, MaxAge: 50 * time.Millisecond}
		c.Allocate = func(ctx context.Context, n int) (op.Timestamp, error) {
			time.Sleep(roundTrip)
			return r.Now(ctx, n)
		}
		c.Go = func(f func(context.Context)) bool { go f(t.Context()); return true }
		var last op.Timestamp
		waitsAfter := func(pause time.Duration) bool {
			time.Sleep(pause)
			began := time.Now()
			id, recent, err := c.Stocked(t.Context())
			waited := time.Since(began) > 0
			if err != nil || id.TS <= last || recent != waited {
				t.Errorf("after ID %d: %+v, recent: %t, waited: %t, %v", last, id, recent, waited, err)
			}
			last = id.TS
			return waited
		}
		waitsAfter(0)
		waitsAfter(0)
		for _, pause := range []time.Duration{roundTrip / 4, time.Second, stockAgeMax / 3} {
			for range 100 {
				if waitsAfter(pause) {
					t.Fatalf("a call after a pause of %v waits", pause)
				}
			}
		}
		time.Sleep(2 * roundTrip)
		synctest.Wait()
		before := r.asked
		if !waitsAfter(time.Hour) || r.asked != before+1 {
			t.Errorf("an hour and one call made %d requests", r.asked-before)
		}
	})
}

// stallingSource is an oracle whose cluster time is the wall clock.
type stallingSource struct {
	mu            sync.Mutex
	last          op.Timestamp
	before, after time.Duration // How long a request takes before and after the allocation.
}

func (r *stallingSource) delay(before, after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.before, r.after = before, after
}

func (r *stallingSource) Now(_ context.Context, n int) (op.Timestamp, error) {
	r.mu.Lock()
	before, after := r.before, r.after
	r.mu.Unlock()
	time.Sleep(before)
	r.mu.Lock()
	first := max(r.last+1, op.FromUnixMilli(time.Now().UnixMilli()))
	r.last = first + op.Timestamp(n) - 1
	r.mu.Unlock()
	time.Sleep(after)
	return first, nil
}

// An estimate is not below the time of its call, and is ahead by no more than a usual request takes.
func TestEstimateAfterStall(t *testing.T) {
	const oneWay = 10 * ms
	for name, tc := range map[string]struct {
		warm    bool // whether the cache has seen usual requests, so that the stall hits a refill
		stalls  []time.Duration
		callers int
		late    bool // whether the response is delayed instead of the request
	}{
		"first request":       {stalls: []time.Duration{750 * ms}, callers: 1},
		"short stall":         {stalls: []time.Duration{150 * ms}, callers: 1},
		"concurrent requests": {stalls: []time.Duration{150 * ms}, callers: 8},
		"lasting stall":       {stalls: []time.Duration{750 * ms, 750 * ms, 750 * ms, 200 * ms}, callers: 1},
		"refill":              {warm: true, stalls: []time.Duration{150 * ms}, callers: 1},
		"late response":       {stalls: []time.Duration{750 * ms}, callers: 1, late: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.UnixMilli(op.EpochUnixMilli)))
				r := &stallingSource{before: oneWay, after: oneWay}
				c := &IDCache{Allocate: r.Now, BlockSize: 64, MaxAge: 50 * ms}
				c.Go = func(f func(context.Context)) bool { go f(t.Context()); return true }
				check := func() {
					called := time.Now().UnixMilli()
					id, _, err := c.Stocked(t.Context())
					got, now := id.Now().UnixMilli(), time.Now().UnixMilli()
					if err != nil || got < called || got > now+oneWay.Milliseconds() {
						t.Errorf("the estimate is %d ms ahead after a call of %d ms: %v", got-now, now-called, err)
					}
				}
				if tc.warm {
					check()
					time.Sleep(stockAgeMax * 3 / 4)
				}
				for _, stall := range tc.stalls {
					r.delay(stall, oneWay)
					if tc.late {
						r.delay(oneWay, stall)
					}
					var callers sync.WaitGroup
					for range tc.callers {
						callers.Go(check)
					}
					callers.Wait()
					time.Sleep(time.Second)
				}
				r.delay(oneWay, oneWay)
				for range 3 {
					check()
					time.Sleep(time.Second)
				}
			})
		})
	}
}

func TestIDPredicts(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	id := ID{TS: op.Timestamp(1).Add(1000), Asked: at(0), Received: at(20)}
	for _, tc := range []struct {
		elapsed, asked, received int64
		want                     bool
	}{
		{10_000, 10_000, 10_020, true},
		{9980, 10_000, 10_020, true},
		{10_020, 10_000, 10_020, true},
		{10_150, 10_000, 10_020, false}, // a step forward
		{9900, 10_000, 10_020, false},   // half speed for a while
		{10_600, 10_000, 10_750, false}, // a slow request could hide a step
	} {
		if got := id.Predicts(id.TS.Add(tc.elapsed), at(tc.asked), at(tc.received)); got != tc.want {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}

func TestIDPredictsExactly(t *testing.T) {
	id := ID{TS: op.Timestamp(1).Add(1000), Asked: noon, Received: noon.Add(20 * ms)}
	asked := noon.Add(time.Second)
	for elapsed, want := range map[int64]bool{974: false, 975: true, 1015: true, 1016: false} {
		if got := id.Predicts(id.TS.Add(elapsed), asked, asked.Add(10*ms)); got != want {
			t.Errorf("%d ms of cluster time: got %t", elapsed, got)
		}
	}
	if id.Predicts(id.TS.Add(1000), asked, asked.Add(requestTimeMax)) {
		t.Error("a slow request confirms the estimate")
	}
}

func TestSlowRequests(t *testing.T) {
	var r requestTimes
	at := noon
	for _, tc := range []struct {
		took time.Duration
		slow bool
	}{{51 * ms, true}, {101 * ms, false}, {200 * ms, true}, {249 * ms, false}, {250 * ms, true}, {10 * ms, false}, {61 * ms, true}} {
		if got := r.add(ID{Asked: at, Received: at.Add(tc.took)}); got != tc.slow {
			t.Errorf("%+v: got %t", tc, got)
		}
		at = at.Add(tc.took)
	}
}

// A response that another has overtaken does not replace the later block, and a failed request none.
func TestIDCacheKeepsTheLatestBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &IDCache{BlockSize: 4}
		for _, first := range []op.Timestamp{20, 10, 0} {
			c.Allocate = func(context.Context, int) (op.Timestamp, error) {
				if first == 0 {
					return 30, errNotLeader
				}
				return first, nil
			}
			if id, err := c.allocate(t.Context(), time.Now()); id.TS != first || (err != nil) != (first == 0) {
				t.Errorf("got %+v, %v; want %d", id, err, first)
			}
		}
		time.Sleep(time.Hour)
		for _, want := range []op.Timestamp{21, 22, 23, 0} {
			if got := c.Cached(); got != want {
				t.Errorf("got ID %d, want %d", got, want)
			}
		}
	})
}

// Stocked starts one refill when half of the block or of its lifetime is used, and never exceeds either.
func TestStockLimits(t *testing.T) {
	for _, tc := range []struct {
		calls             int
		pause             time.Duration
		refills, requests int
		recent            bool
	}{
		{3, 50 * ms, 0, 1, true}, {4, 51 * ms, 1, 1, false}, {7, time.Second, 1, 1, false}, {8, time.Second, 1, 2, true},
		{1, 30 * time.Second, 0, 1, false}, {1, 30*time.Second + 1, 1, 1, false}, {1, time.Minute, 1, 1, false}, {1, time.Minute + 1, 0, 2, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, refills := &countingSource{}, 0
			c := &IDCache{Allocate: r.Now, BlockSize: 8, MaxAge: 50 * ms, Go: func(func(context.Context)) bool { refills++; return true }}
			for range tc.calls {
				_, _, _ = c.Stocked(t.Context())
			}
			time.Sleep(tc.pause)
			if id, recent, _ := c.Stocked(t.Context()); refills != tc.refills || r.asked != tc.requests || recent != tc.recent || int(id.TS) > 9 {
				t.Errorf("%+v: got %d, %t after %d refills and %d requests", tc, id.TS, recent, refills, r.asked)
			}
		})
	}
}

// Callers share a refill only while it is recent and in flight, because they need a fresh timestamp.
func TestRefillIsSharedWhileRecent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started []func(context.Context)
		c := &IDCache{Allocate: (&countingSource{}).Now, BlockSize: 8, MaxAge: 50 * ms}
		c.Go = func(f func(context.Context)) bool { started = append(started, f); return len(started) < 3 }
		first := c.Refill()
		shared := c.Refill()
		time.Sleep(c.MaxAge + 1)
		second := c.Refill()
		started[0](t.Context())
		if shared != first || second == first || c.Refill() != second {
			t.Errorf("%d refills were started, want two", len(started))
		}
		if id, err := first.Await(t.Context()); id.TS != 1 || err != nil {
			t.Errorf("the first refill returned %+v, %v", id, err)
		}
		started[1](t.Context())
		if id, err := c.Refill().Await(t.Context()); err == nil {
			t.Errorf("a refill that could not start returned %+v", id)
		}
	})
}
