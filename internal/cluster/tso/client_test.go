package tso_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup/simnet"
)

// A voter confirms the leader's term itself, and rejects timestamps of an older term on both
// attempts.
func TestTimestampsOfADeposedLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		meta := c.AwaitLeader(fsm.Meta)
		asking := c.Nodes[(meta+1)%3]
		term := asking.Replica(fsm.Meta).Group().Status().Term
		var said, asked atomic.Uint64
		other := rpc.New(c.Net.Node("elsewhere"), "deposed")
		rpctest.Handle(other, rpc.Timestamps, func(_ context.Context, body []byte) ([]byte, error) {
			asked.Add(1)
			return codec.AppendUint(nil, 77, said.Load(), 0), nil
		})
		other.Serve()
		defer other.Close()
		said.Store(term - 1)
		if ts, err := asking.TSO().Fetch(t.Context(), "deposed", "elsewhere", 1); err == nil || asked.Load() != 2 {
			t.Fatal(ts, err, asked.Load())
		}
		said.Store(term)
		if ts, err := asking.TSO().Fetch(t.Context(), "deposed", "elsewhere", 1); err != nil || ts != 77 {
			t.Fatal(ts, err)
		}
	})
}

// A caller that is not a voter gets timestamps that a quorum has confirmed.
func TestOnlyAVoterConfirmsTheTerm(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		meta := c.AwaitLeader(fsm.Meta)
		asking := c.Nodes[(meta+1)%3]
		for voter, hasTerm := range map[string]bool{"": false, "unknown": false, asking.Stats().NodeID: true} {
			answer, err := asking.TSO().Call(t.Context(), c.Nodes[meta].Stats().NodeID, append(codec.AppendUint(nil, 1, 0, 0, 0), voter...))
			if err != nil {
				t.Fatal(voter, err)
			}
			if _, n := binary.Uvarint(answer); (answer[n] != 0) != hasTerm {
				t.Fatalf("%q: % x", voter, answer)
			}
		}
	})
}

// distant runs a test on five voters with a round trip of 80 ms. caller does not lead the meta group.
func distant(t *testing.T, test func(t *testing.T, c *clustertest.Cluster, leader, caller int)) {
	clustertest.Run(t, 5, 2, func(t *testing.T, c *clustertest.Cluster) {
		c.Wait(func() error {
			if voters := c.Nodes[0].Router().State().MetaVoters; len(voters) != 5 {
				return fmt.Errorf("voters: %v", voters)
			}
			return nil
		})
		c.Net.SetFaults(simnet.Faults{Latency: distantRoundTrip / 2})
		leader := c.AwaitLeader(fsm.Meta)
		caller := (leader + 1) % 5
		c.Stop(caller) // The restarted node has seen no short round trips.
		c.Open(caller)
		c.WaitReady(caller)
		c.WaitPlaced()
		test(t, c, leader, caller)
	})
}

const distantRoundTrip = 80 * time.Millisecond

// fastestTimestamp returns the shortest time that a node needs for a timestamp.
func fastestTimestamp(t *testing.T, n *node.Node) time.Duration {
	fastest, last := time.Hour, op.Timestamp(0)
	for range 10 {
		began := time.Now()
		ts := clustertest.Now(t, n)
		if ts <= last {
			t.Fatalf("timestamp %d after %d", ts, last)
		}
		fastest, last = min(fastest, time.Since(began)), ts
	}
	return fastest
}

func TestDistantCallerNeedsOneRoundTrip(t *testing.T) {
	distant(t, func(t *testing.T, c *clustertest.Cluster, leader, caller int) {
		if took := fastestTimestamp(t, c.Nodes[caller]); took > distantRoundTrip*5/4 {
			t.Errorf("a timestamp takes %v, want about %v", took, distantRoundTrip)
		}
		// Without the other voters, the caller has the leader confirm its term.
		for i := range c.Nodes {
			if i != leader && i != caller {
				c.Net.Cut(clustertest.Address(caller), clustertest.Address(i))
			}
		}
		if took := fastestTimestamp(t, c.Nodes[caller]); took < 2*distantRoundTrip {
			t.Errorf("a timestamp takes %v although the caller reaches no quorum", took)
		}
	})
}

// The caller accepts a leader's timestamps only if a majority of its voters knows no newer term.
func TestDistantCallerRejectsADeposedLeader(t *testing.T) {
	distant(t, func(t *testing.T, c *clustertest.Cluster, leader, caller int) {
		asking := c.Nodes[caller]
		current := c.Nodes[leader].Replica(fsm.Meta).Group().Status().Term
		var term atomic.Uint64
		other := rpc.New(c.Net.Node("elsewhere"), "deposed")
		rpctest.Handle(other, rpc.TimestampsUnconfirmed, func(context.Context, []byte) ([]byte, error) {
			response := codec.AppendBytes(codec.AppendUint(nil, 77, term.Load(), 0), []byte("deposed"))
			for i, n := range c.Nodes {
				if i != leader {
					response = codec.AppendBytes(response, []byte(n.Stats().NodeID))
				}
			}
			return response, nil
		})
		other.Serve()
		defer other.Close()
		for _, said := range []uint64{current - 1, current} {
			term.Store(said)
			if ts, ok := asking.TSO().FetchAskingVoters(t.Context(), "deposed", "elsewhere"); ok != (said == current) {
				t.Errorf("in term %d, a leader of term %d returned timestamp %d; accepted: %v", current, said, ts, ok)
			}
		}
	})
}

// A caller does not wait for the request in flight to a distant leader, which would add half a round trip
// to the median. Some requests take longer, because the leader confirms them while it has no reservation.
func TestRequestsToADistantLeaderOverlap(t *testing.T) {
	distant(t, func(t *testing.T, c *clustertest.Cluster, _, caller int) {
		fastestTimestamp(t, c.Nodes[caller])
		took := make([]time.Duration, 200)
		var callers sync.WaitGroup
		for i := range took {
			callers.Go(func() {
				began := time.Now()
				clustertest.Now(t, c.Nodes[caller])
				took[i] = time.Since(began)
			})
			time.Sleep(distantRoundTrip / 10)
		}
		callers.Wait()
		slices.Sort(took)
		if median := took[len(took)/2]; median > distantRoundTrip*13/10 {
			t.Errorf("the median request takes %v, want about %v", median, distantRoundTrip*9/8)
		}
	})
}
