package router_test

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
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
