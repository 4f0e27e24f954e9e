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
			id, _, err := c.Next(t.Context())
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
