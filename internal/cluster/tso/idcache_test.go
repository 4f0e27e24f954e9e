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

// Only the first call and one after a long pause wait for the oracle, and an unused cache asks nothing.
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
		{11_000, 10_000, 13_000, false}, // a slow request could hide a step
	} {
		if got := id.Predicts(id.TS.Add(tc.elapsed), at(tc.asked), at(tc.received)); got != tc.want {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}
