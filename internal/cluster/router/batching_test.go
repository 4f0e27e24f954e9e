package router_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup/simnet"
)

// Requests for a near leader share messages. Those for a distant one do not wait for each other.
func TestForwardingAdaptsToTheDistance(t *testing.T) {
	const clients = 4
	for _, roundTrip := range []time.Duration{200 * time.Microsecond, 20 * time.Millisecond} {
		clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
			c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
			through := (c.AwaitLeader(1) + 1) % 3
			c.Stop(through) // The restarted node has seen no shorter round trips.
			c.Open(through)
			c.WaitReady(through)
			get := func(i int) time.Duration {
				began := time.Now()
				if out := c.Nodes[through].Router().Do(t.Context(), []op.Op{clustertest.Get(fmt.Sprint(i))}); out[0].Err != nil {
					t.Error(out[0].Err)
				}
				return time.Since(began)
			}
			for range 20 {
				get(0)
			}
			var took [clients]time.Duration
			var running sync.WaitGroup
			for i := range clients {
				running.Go(func() { took[i] = get(i) })
				time.Sleep(roundTrip / 20)
			}
			running.Wait()
			// A read takes two round trips, and waits at most one more for the leader's ReadIndex.
			if waited := took[1] > 3*roundTrip; waited != (roundTrip < time.Millisecond) {
				t.Errorf("with a round trip of %v, the reads take %v", roundTrip, took)
			}
		})
	}
}

// A request does not wait for long behind a delayed message.
func TestForwardingOvertakesAnOverdueMessage(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		through := (c.AwaitLeader(1) + 1) % 3
		set := func() { c.Do(through, clustertest.Set("k", "v")) }
		for range 20 {
			set()
		}
		var slow sync.WaitGroup
		defer slow.Wait()
		c.Net.SetFaults(simnet.Faults{Latency: 200 * time.Millisecond})
		slow.Go(set)
		synctest.Wait()
		c.Net.SetFaults(simnet.Faults{})
		began := time.Now()
		if set(); time.Since(began) > 50*time.Millisecond {
			t.Errorf("the second write took %v", time.Since(began))
		}
	})
}

// Concurrent writes to a distant quorum take one round trip, and do not wait for each other's.
func TestWritesToADistantQuorumOverlap(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		c.OpenAll()
		set := func(i int) time.Duration {
			began := time.Now()
			if out := c.Nodes[c.Leader(1)].Router().Do(t.Context(), []op.Op{clustertest.Set(fmt.Sprint(i), "v")}); out[0].Err != nil {
				t.Error(out[0].Err)
			}
			return time.Since(began)
		}
		c.AwaitLeader(1)
		c.Wait(func() error {
			if took := set(0); took > roundTrip*5/4 {
				return fmt.Errorf("a write takes %v; the TSO fast path is off", took)
			}
			return nil
		})
		took := make([]time.Duration, 100)
		var running sync.WaitGroup
		for i := range took {
			running.Go(func() { took[i] = set(i) })
			time.Sleep(time.Millisecond)
		}
		running.Wait()
		if slowest := slices.Max(took); slowest > roundTrip*3/2 {
			t.Errorf("with a round trip of %v, a write takes %v", roundTrip, slowest)
		}
	})
}

// The partitions that a node leads confirm their leadership for a read together.
func TestReadOfManyPartitionsTakesFewRoundTrips(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	const partitions, roundTrip = 24, 20 * time.Millisecond
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, partitions, 1)
		defer c.Close()
		c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		c.OpenAll()
		c.WaitPlaced()
		var sets, gets []op.Op
		for i := range 10 * partitions {
			key := fmt.Sprint(i)
			sets, gets = append(sets, clustertest.Set(key, key)), append(gets, clustertest.Get(key))
		}
		c.Do(0, sets...)
		for _, n := range c.Nodes {
			for _, at := range []op.Timestamp{mvcc.Latest, clustertest.Now(t, n)} {
				fastest := time.Hour
				for range 5 { // A leadership may be moving.
					time.Sleep(time.Second)
					began := time.Now()
					for i, out := range n.Router().ReadAt(t.Context(), at, gets, true) {
						if out.Err != nil || string(out.Value) != fmt.Sprint(i) {
							t.Fatalf("read %d returned %q, %v", i, out.Value, out.Err)
						}
					}
					fastest = min(fastest, time.Since(began))
				}
				if fastest > 4*roundTrip {
					t.Errorf("the read at %d takes %v", at, fastest)
				}
			}
		}
	})
}
