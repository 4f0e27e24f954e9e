package router_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// A deposed leader cannot find out whether an entry of the meta group has committed. Only a request ID
// lets it send the write again.
func TestMetaWriteSurvivesItsLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for _, keys := range [][]string{{"fast path"}, {"a", "task"}} {
			leader := c.AwaitLeader(fsm.Meta)
			c.Do(leader, &op.MetaPut{Key: []byte("first"), Any: true}) // The node allocates its incarnation.
			var ops []op.Op
			for _, key := range keys {
				ops = append(ops, &op.MetaPut{Key: []byte(key), Value: []byte("v")})
			}
			c.Net.Isolate(clustertest.Address(leader))
			time.AfterFunc(2*time.Second, c.Net.Heal)
			for _, out := range c.Nodes[leader].Router().Do(t.Context(), ops) {
				if out.Err != nil || !out.Done {
					t.Fatalf("%q: Done is %v, %v", keys, out.Done, out.Err)
				}
			}
			time.Sleep(time.Second)
		}
	})
}

// A combined scan that meets an intent has no result, so the router must scan each partition.
func TestCombinedScanWaitsForAnIntent(t *testing.T) {
	clustertest.RunNode(t, 2, func(t *testing.T, n *node.Node) {
		clustertest.Do(t, n, clustertest.Set("a", "old"), clustertest.Set("b", "old"))
		expect := func(step string) {
			scan := &op.Scan{Space: op.SpaceKey, Limit: 9, ByName: true}
			if out := n.Router().ReadAt(t.Context(), clustertest.Now(t, n), []op.Op{scan}, true)[0]; len(out.Items) != 2 {
				t.Errorf("%s, the scan returned %+v", step, out)
			}
		}
		expect("without an intent")
		clustertest.Do(t, n, &op.Prepare{Ops: []op.Op{clustertest.Set("a", "new")}, Txn: clustertest.Now(t, n), Primary: op.Key([]byte("p"))})
		expect("with an intent")
	})
}

// A node confirms its leadership of each partition that a request reads.
func TestReadsOfSeveralLocalLeaders(t *testing.T) {
	withDefaultTiming(t, 2, nil, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		if other := c.AwaitLeader(2); other != leader {
			if err := c.Nodes[other].Replica(2).Group().TransferLeadership(t.Context(), c.Nodes[leader].Stats().NodeID); err != nil {
				t.Fatal(err)
			}
		}
		c.Do(leader, clustertest.Set("a", "v"), clustertest.Set("b", "v"))
		reads := []op.Op{clustertest.Get("a"), clustertest.Get("b")}
		c.Net.SetFaults(simnet.Faults{Latency: time.Millisecond})
		if out := c.Do(leader, reads...); !out[0].Found || !out[1].Found {
			t.Errorf("the reads returned %+v", out)
		}
		c.Net.Isolate(clustertest.Address(leader))
		for i, out := range c.Nodes[leader].Router().Do(t.Context(), reads) {
			if !errors.Is(out.Err, router.ErrClusterDown) {
				t.Errorf("without a quorum, read %d returned %+v", i, out)
			}
		}
	})
}

// The reads outnumber the messages that may be in flight, so some share one.
func TestSnapshotReadsThroughAFollower(t *testing.T) {
	clustertest.Run(t, 2, 1, func(t *testing.T, c *clustertest.Cluster) {
		follower := 1 - c.AwaitLeader(1)
		written := map[string]op.Timestamp{}
		for _, value := range strings.Split("abcdefgh", "") {
			c.Do(follower, clustertest.Set("k", value))
			written[value] = clustertest.Now(t, c.Nodes[follower])
		}
		c.Net.SetFaults(simnet.Faults{Latency: time.Millisecond})
		var reads sync.WaitGroup
		for value, at := range written {
			reads.Go(func() {
				if out := c.Nodes[follower].Router().ReadAt(t.Context(), at, []op.Op{clustertest.Get("k")}, true)[0]; string(out.Value) != value {
					t.Errorf("read %q, %v, want %q", out.Value, out.Err, value)
				}
			})
		}
		reads.Wait()
	})
}

// Only a leader with a quorum knows that no write below a timestamp will follow.
func TestOnlyAConfirmedLeaderClosesATimestamp(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		atLeader, atFollower := c.Nodes[leader].Router(), c.Nodes[(leader+1)%3].Router()
		at := clustertest.Now(t, c.Nodes[leader])
		expect := func(step string, r *router.Router, closed bool) {
			t.Helper()
			if got, err := r.CloseAt(t.Context(), at, 9, 1); err != nil || got[0] || got[1] != closed {
				t.Errorf("%s has closed %v, %v", step, got, err)
			}
		}
		expect("the leader", atLeader, true)
		expect("a follower", atFollower, false)
		c.Net.Isolate(clustertest.Address(leader))
		expect("a leader without a quorum", atLeader, false)
	})
}

// A node that leads only one partition of a request closes the timestamp in that one, and in no other.
func TestRefusedPartitionDoesNotFailTheOthers(t *testing.T) {
	withDefaultTiming(t, 2, nil, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(2)
		follower := c.Nodes[(leader+1)%3]
		if c.AwaitLeader(1) == leader {
			if err := c.Nodes[leader].Replica(1).Group().TransferLeadership(t.Context(), follower.Stats().NodeID); err != nil {
				t.Fatal(err)
			}
		}
		at := clustertest.Now(t, follower)
		refused, led := follower.Replica(1), follower.Replica(2)
		err := follower.Router().CloseAtLeader(t.Context(), c.Nodes[leader].Stats().NodeID, at, refused, led)
		if err == nil || refused.HasClosed(at) || !led.HasClosed(at) {
			t.Errorf("error %v; closed in the refused partition: %t, in the other: %t", err, refused.HasClosed(at), led.HasClosed(at))
		}
	})
}

// lagging is a network that can keep Raft's messages from one node, and delay a closed timestamp.
type lagging struct {
	raftgroup.Network
	behind  *atomic.Value           // The address that gets no messages of Raft.
	onClose *atomic.Pointer[func()] // Runs once, before a closed timestamp is returned.
}

func (l lagging) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	kind := rpc.Kind(request[0])
	if kind <= rpc.Kind(raftgroup.KindLast) && l.behind.Load() == addr {
		return nil, raftgroup.ErrUnreachable
	}
	response, err := l.Network.Call(ctx, addr, request)
	if kind == rpc.CloseAt {
		if f := l.onClose.Swap(nil); f != nil {
			(*f)()
		}
	}
	return response, err
}

// A follower lacks only the session's last write. It must not serve the session, whether the leader has closed
// a timestamp after that write, or before it in a response that arrives after it.
func TestLaggingFollowerDoesNotServeItsWriter(t *testing.T) {
	var behind atomic.Value
	var onClose atomic.Pointer[func()]
	wrap := func(n raftgroup.Network) raftgroup.Network { return lagging{n, &behind, &onClose} }
	withDefaultTiming(t, 1, wrap, func(t *testing.T, c *clustertest.Cluster) {
		follower := (c.AwaitLeader(1) + 1) % 3
		reader := c.Nodes[follower].Router().ReplicaReader()
		var session router.ReplicaSession
		run := func(o op.Op) string {
			out, _ := reader.ReadReplicas(t.Context(), &session, []op.Op{o}, false)
			time.Sleep(10 * time.Millisecond) // A closed timestamp arrives.
			return string(out[0].Value)
		}
		get := clustertest.Get("k")
		for _, value := range []string{"closed after the write", "closed before the write"} {
			run(clustertest.Set("k", "old"))
			time.Sleep(time.Second)
			release := make(chan struct{})
			if value == "closed before the write" {
				onClose.Store(new(func() { <-release }))
			}
			run(get)
			behind.Store(clustertest.Address(follower))
			run(clustertest.Set("k", value))
			close(release)
			time.Sleep(time.Millisecond)
			for range 2 {
				if got := run(get); got != value {
					t.Errorf("the session has written %q and reads %q", value, got)
				}
			}
			behind.Store("")
			time.Sleep(2 * time.Second)
		}
	})
}
