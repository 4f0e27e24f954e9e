package node_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Closing a node under load ends every request with a result or a truthful error. After a restart,
// acknowledged writes are present and refused ones are not.
func TestCloseUnderLoad(t *testing.T) {
	for round := range 3 {
		t.Run(fmt.Sprint(round), func(t *testing.T) { closeUnderLoad(t, time.Duration(round*7)*time.Millisecond) })
	}
}

func closeUnderLoad(t *testing.T, after time.Duration) {
	dir := disktest.Dir(t)
	ends := make([]error, 600)
	ended := make([]bool, len(ends))
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		done := make(chan struct{})
		var next atomic.Int64
		for range 6 {
			go func() {
				defer func() { done <- struct{}{} }()
				for i := next.Add(1) - 1; i < int64(len(ends)); i = next.Add(1) - 1 {
					out := n.Router().Do(context.Background(), []op.Op{clustertest.Set(fmt.Sprint("k", i), "v"), clustertest.Get("other")})
					ends[i], ended[i] = out[0].Err, true
					if errors.Is(out[0].Err, router.ErrClusterDown) {
						return
					}
				}
			}()
		}
		time.Sleep(after)
		clustertest.Close(t, n)
		for range 6 {
			<-done
		}
		if _, err := n.Router().Now(context.Background(), 1); !errors.Is(err, router.ErrClusterDown) {
			t.Errorf("a closed node returned a timestamp or the wrong error: %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		defer clustertest.Close(t, n)
		for i, err := range ends {
			found := clustertest.Do(t, n, clustertest.Get(fmt.Sprint("k", i)))[0].Found
			if ended[i] && err == nil && !found {
				t.Errorf("write %d was acknowledged and is lost", i)
			}
			if err != nil && !errors.Is(err, router.ErrUncertain) && found {
				t.Errorf("write %d was applied, but its client got %v", i, err)
			}
		}
		clustertest.AwaitIdle(t, n)
	})
}

func TestAnyNodeAnswers(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 60 {
			c.Do(i%3, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
			if out := c.Do((i+1)%3, clustertest.Get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i) {
				t.Fatalf("node %d reads %q after node %d wrote %d", (i+1)%3, out[0].Value, i%3, i)
			}
		}
		var last op.Timestamp
		for i := range 30 {
			ts, err := c.Nodes[i%3].Router().Now(t.Context(), 3)
			if err != nil || ts <= last {
				t.Fatalf("timestamp %d after %d, %v", ts, last, err)
			}
			last = ts + 2
		}
	})
}

// Timestamps, fencing tokens, leases and sequences stay correct across restarts, whatever the wall
// clock does.
func TestRestartsWithWallClockJumps(t *testing.T) {
	dir, clock := disktest.Dir(t), clustertest.Clock
	var last op.Timestamp
	var token, seq int64
	for round, off := range []time.Duration{0, 3 * time.Hour, -20 * time.Hour, -500 * time.Hour, 2 * time.Hour, -time.Hour, 0} {
		synctest.Test(t, func(t *testing.T) {
			cfg, c := clustertest.Config(dir, 4), clock()
			c.Set(clustertest.Epoch + off)
			cfg.Clock = c
			n := clustertest.Open(t, cfg)
			defer clustertest.Close(t, n)
			now, err := n.Router().Now(t.Context(), 100)
			if err != nil || now <= last {
				t.Errorf("round %d: %d after %d, %v", round, now, last, err)
			}
			last = now + 99
			if round > 0 {
				held := clustertest.Do(t, n, &op.LockInfo{Name: []byte("held")})[0]
				if !held.Found || held.Lock.Holds[0].TTLMilli < 9000 {
					t.Errorf("round %d: a lease of 10 s did not restart: %+v", round, held.Lock)
				}
				time.Sleep(9 * time.Second)
				c.Set(clustertest.Epoch + off + 100*time.Hour)
				if !clustertest.Do(t, n, &op.LockInfo{Name: []byte("held")})[0].Found {
					t.Errorf("round %d: the lease was ended early", round)
				}
				time.Sleep(2 * time.Second)
			}
			got := clustertest.Do(t, n, &op.LockAcquire{Name: []byte("held"), Owner: fmt.Append(nil, round), TTLMilli: 10_000},
				&op.SeqNext{Name: []byte("seq"), Count: 3})
			if !got[0].Done || got[0].Int <= token {
				t.Errorf("round %d: %+v after token %d", round, got[0], token)
			}
			if got[1].Int <= seq {
				t.Errorf("round %d: %d after %d", round, got[1].Int, seq)
			}
			token, seq = got[0].Int, got[1].Range().Last
			clustertest.AwaitIdle(t, n)
		})
	}
}
