package coord

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
)

// clockOnly is a Router that only issues timestamps.
type clockOnly struct {
	Router
	mu    sync.Mutex
	last  op.Timestamp
	asked int
}

func (r *clockOnly) Now(_ context.Context, n int) (op.Timestamp, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	first := r.last + 1
	r.last += op.Timestamp(n)
	return first, nil
}

// IDs are unique, and cached ones expire quickly.
func TestIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &clockOnly{}
		c := New(r, DefaultOptions())
		defer c.Close()
		var mu sync.Mutex
		seen := map[op.TxnID]bool{}
		take := func() op.Timestamp {
			id, err := c.id(t.Context())
			mu.Lock()
			defer mu.Unlock()
			if err != nil || id == 0 || seen[id] {
				t.Errorf("%v %v, seen %v", id, err, seen[id])
			}
			seen[id] = true
			return id
		}
		for range idsAhead {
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
		time.Sleep(idsAge + 1)
		before := r.last
		if id := take(); id <= before {
			t.Error("an id that is too old:", id)
		}
	})
}
