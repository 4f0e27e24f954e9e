package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// A follower serves a session nothing older than the session has seen, and nothing beyond the staleness bound.
func TestReplicaReadBounds(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Router.MaxStaleness, cfg.KeepLeaders = 10*time.Second, true }
		c.OpenAll()
		defer c.Close()
		leader := c.AwaitLeader(1)
		reader := c.Nodes[(leader+1)%3].Router().ReplicaReader()
		var session router.ReplicaSession
		get := clustertest.Get("k")
		// expect runs operations, and checks the value of the last one and whether the follower has served it.
		expect := func(step, want string, local bool, ops ...op.Op) {
			t.Helper()
			before, _ := reader.Stats()
			out, _ := reader.ReadReplicas(t.Context(), &session, ops, false)
			after, _ := reader.Stats()
			if got := string(out[len(out)-1].Value); got != want || (after > before) != local {
				t.Errorf("%s: read %q, and the follower has served %d reads", step, got, after-before)
			}
			time.Sleep(time.Second) // The follower gets a closed timestamp.
		}
		c.Do(leader, clustertest.Set("k", "1"))
		expect("without a closed timestamp", "1", false, get)
		expect("with one", "1", true, get)
		expect("behind a write", "2", false, clustertest.Set("k", "2"), get)
		expect("after the refresh", "2", true, get)
		expect("a write alone", "", false, clustertest.Set("k", "3"))
		expect("after the write", "3", false, get)
		expect("a range operation", "", false, &op.Count{Space: op.SpaceKey})
		expect("after the range operation", "3", false, get)
		session.Renew()
		expect("after Renew", "3", false, get)
		expect("before the pause", "3", true, get)
		time.Sleep(reader.Staleness())
		expect("beyond the bound", "3", false, get)
		if _, ok := reader.ReadReplicas(t.Context(), &session, []op.Op{get, &op.Count{Space: op.SpaceKey}}, true); ok {
			t.Error("operations that need the leader were served as one state")
		}
		c.Split(leader, 1, clustertest.Position("k"))
		time.Sleep(time.Second)
		reader = c.Nodes[follower(c)].Router().ReplicaReader()
		both := []op.Op{get, clustertest.Get("b")}
		expect("after a split", "", false, both...)
		expect("in two partitions", "", true, both...)
		if _, ok := reader.ReadReplicas(t.Context(), &session, both, true); ok {
			t.Error("reads of two partitions were served as one state")
		}
		if _, ok := reader.ReadReplicas(t.Context(), &session, both[:1], true); !ok {
			t.Error("a read of one partition was not served")
		}
		expect("a range operation over both", "", false, &op.Count{Space: op.SpaceKey})
		expect("after it, in the second partition", "3", false, get)
	})
}

// follower returns a node of three that leads neither of two partitions.
func follower(c *clustertest.Cluster) (i int) {
	ranges := c.Nodes[0].Router().State().Ranges
	for i == c.AwaitLeader(ranges[0].ID) || i == c.AwaitLeader(ranges[1].ID) {
		i++
	}
	return i
}

// A transaction that changes nothing leaves no record, so only the leader's memory keeps a duplicate
// of its request from running it after the client has had its reply.
func TestDuplicateOfAShippedTransactionDoesNotRun(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		runs := 0
		for _, n := range c.Nodes {
			n.Router().Shipper().Serve(func(context.Context, *partition.Replica, op.RequestID, []byte) (op.Result, error) {
				runs++
				return op.Result{Done: true}, nil
			})
		}
		for i, step := range []struct {
			node           int
			partition, seq byte
			runs           int
		}{{leader, 1, 2, 1}, {leader, 1, 2, 1}, {leader, 1, 1, 1}, {(leader + 1) % 3, 1, 3, 1}, {leader, 1, 3, 2},
			{leader, 9, 4, 2}, {leader, 1, 4, 2}} { // The node has refused the first copy, and could run the second.
			request := []byte{step.partition, 7, step.seq, 0} // The partition, the incarnation, the number and the slot.
			_, err := rpctest.Call(t.Context(), c.Nodes[(leader+2)%3].Endpoint(), c.Nodes[step.node].Stats().NodeID, rpc.RunAtLeader, request)
			if err != nil || runs != step.runs {
				t.Errorf("after request %d, there were %d runs, want %d: %v", i, runs, step.runs, err)
			}
		}
	})
}

// The fast path must not return a rejection as the result.
func TestLocalReadWaitsForAnIntent(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		clustertest.Do(t, n, clustertest.Set("k", "old"))
		clustertest.Do(t, n, &op.Prepare{Multi: op.Multi{Ops: []op.Op{clustertest.Set("k", "new")}}, Txn: clustertest.Now(t, n), Primary: op.Key([]byte("p"))})
		if out := n.Router().Do(t.Context(), []op.Op{clustertest.Get("k")})[0]; string(out.Value) != "old" {
			t.Errorf("behind an abandoned transaction, the read returned %+v", out)
		}
	})
}
