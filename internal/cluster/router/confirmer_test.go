package router_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// A follower confirms the leader's term itself.
func TestRoundTripsOfForwardedRead(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, 1)
		defer c.Close()
		c.Do(0, clustertest.Set("k", "v"))
		c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		time.Sleep(time.Second)
		follower := (c.AwaitLeader(1) + 1) % 3
		began := time.Now()
		out := c.Do(follower, clustertest.Get("k"))[0]
		if took := time.Since(began); string(out.Value) != "v" || int(took/roundTrip) != 1 {
			t.Errorf("read %q in %v, want one round trip", out.Value, took)
		}
	})
}

// heldResponse is a network that calls a function once, before it returns the response to a read.
type heldResponse struct {
	raftgroup.Network
	hold *atomic.Pointer[func()]
}

func (h heldResponse) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	isRead := rpc.Kind(request[0]) == rpc.Read
	response, err := h.Network.Call(ctx, addr, request)
	if hold := h.hold.Load(); isRead && hold != nil && h.hold.CompareAndSwap(hold, nil) {
		(*hold)()
	}
	return response, err
}

// A follower that has learned of a newer term when the response arrives cannot confirm it, and reads again.
func TestForwardedReadIsRepeatedInNewTerm(t *testing.T) {
	var hold atomic.Pointer[func()]
	wrap := func(n raftgroup.Network) raftgroup.Network { return heldResponse{n, &hold} }
	withDefaultTiming(t, 1, wrap, func(t *testing.T, c *clustertest.Cluster) {
		old := c.AwaitLeader(1)
		follower := (old + 1) % 3
		c.Do(old, clustertest.Set("k", "old"))
		hold.Store(new(func() {
			if err := c.Nodes[old].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[follower].Stats().NodeID); err != nil {
				t.Error(err)
			}
			c.Do(follower, clustertest.Set("k", "new"))
		}))
		if got := c.Do(follower, clustertest.Get("k"))[0].Value; string(got) != "new" {
			t.Errorf("the read returned %q, which no quorum has confirmed", got)
		}
	})
}
