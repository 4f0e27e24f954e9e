package replicas_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
)

// A replica that returns to a node is a new one with its own log. A restart must not remove that
// log as a leftover of the old replica.
func TestReplicaReturnsToNode(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		away := (c.AwaitLeader(1) + 1) % 3
		for round := range 2 {
			for i := range 10 {
				c.Do(i%3, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(round, i)))
			}
			c.RemoveReplica(1, away)
			c.WaitReady(away) // The planner adds it again, because there are too few replicas.
			c.WaitPlaced()
			c.Stop(away)
			c.Open(away)
			c.WaitReady(away)
			for i := range 10 {
				if out := c.Do(away, clustertest.Get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(round, i) {
					t.Fatalf("k%d is %q", i, out[0].Value)
				}
			}
		}
	})
}

// hesitant delays the messages of partition 1 to one node, except heartbeats.
type delaying struct {
	raftgroup.Network
	to *atomic.Int32
}

func (h delaying) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if bytes.HasPrefix(request, []byte{raftgroup.KindFirst, 1}) && addr == clustertest.Address(int(h.to.Load())) {
		time.Sleep(50 * time.Millisecond)
	}
	return h.Network.Call(ctx, addr, request)
}

// A replica that is removed and added again at once is promoted only when it has state, not on a
// cached report of the old replica. It also remembers the old replica's term, because a leader of
// an earlier term may have been paused since before the removal.
func TestReturningReplicaStartsAsNonvoter(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		var away atomic.Int32
		away.Store(-1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Network = delaying{cfg.Network, &away} }
		c.OpenAll()
		defer c.Close()
		at := (c.AwaitLeader(1) + 1) % 3
		id := c.Nodes[at].Stats().NodeID
		c.Do(at, clustertest.Set("k", "v"))
		asked := make(chan struct{})
		go func() { // Keep the node's cached status fresh.
			defer close(asked)
			for c.Nodes[at].Replica(1) != nil {
				_ = c.Nodes[at].Stats()
				time.Sleep(time.Millisecond)
			}
		}()
		term := c.Nodes[at].Replica(1).Group().Status().Term
		c.RemoveReplica(1, at)
		<-asked
		away.Store(int32(at))
		c.EditReplicas(1, func(ids []string) []string { return append(ids, id) })
		for c.Nodes[at].Replica(1) == nil {
			time.Sleep(time.Millisecond)
		}
		if now := c.Nodes[at].Replica(1).Group().Status().Term; now < term {
			t.Errorf("the replica starts in term %d, and was in term %d", now, term)
		}
		leader := c.Nodes[c.AwaitLeader(1)].Replica(1).Group()
		for !slices.ContainsFunc(leader.Status().Peers, func(p raftgroup.Peer) bool { return p.ID == id && p.Voter }) {
			time.Sleep(time.Millisecond)
		}
		if r := c.Nodes[at].Replica(1); r == nil || r.Group().Status().Applied == 0 {
			t.Error("the replica is a voter without state")
		}
	})
}

// A node that lost its data directory returns with a new ID at the same address, and replaces the
// old node.
func TestWipedNodeReplacesItself(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 10 {
			c.Do(i%3, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
		}
		lost := c.Nodes[2].Stats().NodeID
		c.Stop(2)
		cfg := c.Config(2)
		cfg.DataDir, cfg.RandomID = t.TempDir(), func() string { return fmt.Sprintf("%040x", 77) }
		c.OpenWith(2, cfg)
		c.WaitReady(2)
		c.Wait(func() error {
			for _, n := range c.Nodes[0].Router().State().Nodes {
				if n.ID == lost && n.Status != placement.Left {
					return fmt.Errorf("the lost node is %v", n.Status)
				}
			}
			return nil
		})
		c.WaitPlaced()
		c.Stop(0)
		for i := range 10 {
			if out := c.Do(1+i%2, clustertest.Get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i) {
				t.Fatalf("k%d is %q", i, out[0].Value)
			}
		}
	})
}

// A node whose replicas were re-created elsewhere while it was down is still a member. On its
// return it destroys those replicas and receives its share again.
func TestDeadNodeReturns(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 4, 4, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 10 {
			c.Do(i%4, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
		}
		id := c.Nodes[3].Stats().NodeID
		has := func() (n int) {
			for _, r := range c.Nodes[0].Router().State().Ranges {
				if slices.Contains(r.Replicas, id) {
					n++
				}
			}
			return n
		}
		if has() == 0 {
			t.Fatal("the node has no replicas")
		}
		c.Stop(3)
		c.Wait(func() error {
			if n := has(); n > 0 {
				return fmt.Errorf("the node is still assigned %d replicas", n)
			}
			return nil
		})
		for i := range 10 {
			c.Do(i%3, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i+1)))
		}
		c.Open(3)
		c.WaitReady(3)
		time.Sleep(placement.DefaultLimits().Cooldown) // Any partition may just have been moved.
		c.Wait(func() error {
			if has() == 0 || c.Nodes[3].Stats().Replicas < 2 { // One of them is the meta group.
				return errors.New("the node has no replicas")
			}
			return nil
		})
		c.WaitPlaced()
		if s := c.Nodes[0].Router().State().Node(id).Status; s != placement.Active {
			t.Errorf("the node's status is %s", s)
		}
		for i := range 10 {
			if out := c.Do(3, clustertest.Get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i+1) {
				t.Fatalf("k%d is %q", i, out[0].Value)
			}
		}
	})
}

// A new node at the address of an absent node replaces it. If the old node returns at another
// address after its replicas were re-created, it learns that it was removed, and can join with an
// empty data directory.
func TestReplacedNodeReturns(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		away := c.Nodes[2].Stats().NodeID
		c.Stop(2)
		back, fresh := c.Config(2), c.Config(3)
		fresh.Network = c.Net.Node(clustertest.Address(2))
		c.Nodes = append(c.Nodes, nil)
		c.OpenWith(3, fresh)
		c.Wait(func() error {
			if s := c.Nodes[0].Router().State().Node(away).Status; s != placement.Left {
				return fmt.Errorf("the node that is away is %s", s)
			}
			return nil
		})
		reported := c.Expect(2)
		back.Network = c.Net.Node("node:moved")
		c.OpenWith(2, back)
		clustertest.AwaitRemoval(t, reported)
		clustertest.Close(t, c.Nodes[2])
		back.Network, back.DataDir, back.RandomID = c.Net.Node("node:moved"), t.TempDir(), func() string { return fmt.Sprintf("%040x", 77) }
		c.OpenWith(2, back)
		c.WaitReady(2)
		c.WaitPlaced()
	})
}

// A node started with the wrong data directory is a new node that replaces the right one. Until the
// right one has left, an operator can keep it.
func TestWrongDataDirectory(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		right, wrong, n := c.Nodes[2].Stats().NodeID, fmt.Sprintf("%040x", 77), c.Nodes[0]
		c.Stop(2)
		cfg := c.Config(2)
		cfg.DataDir, cfg.RandomID = t.TempDir(), func() string { return wrong }
		c.OpenWith(2, cfg)
		c.Wait(func() error {
			if s := n.Router().State().Node(right).Status; s != placement.Leaving {
				return fmt.Errorf("the original node is %s", s)
			}
			return nil
		})
		c.Stop(2)
		if err := n.Operator().Drain(t.Context(), right, true); err != nil {
			t.Fatal(err)
		}
		c.Open(2)
		c.WaitReady(2)
		c.Wait(func() error { return n.Operator().Leave(t.Context(), wrong) })
		c.Wait(func() error {
			if s := n.Router().State().Node(wrong).Status; s != placement.Left {
				return fmt.Errorf("the replacement node is %s", s)
			}
			return nil
		})
		c.WaitPlaced()
		if s := n.Router().State().Node(right).Status; s != placement.Active {
			t.Errorf("the original node is %s", s)
		}
	})
}

// A split event has no effect if it is handled after the node has created and destroyed the child's
// replica.
func TestLateSplitEvent(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		child := c.Split(0, 1, nil)
		c.WaitPlaced()
		away := (c.AwaitLeader(child) + 1) % 3
		c.RemoveReplica(child, away)
		for range 100 {
			if err := c.Nodes[away].ReplicaManager().OpenChild(t.Context(), 1, child); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		c.WaitReady(away)
		c.WaitPlaced()
		c.CheckReplicas()
	})
}

// A snapshot that was admitted but never applied, as on a full disk, does not keep its range
// reserved after the replica is destroyed.
func TestUnappliedSnapshotReleasesRange(t *testing.T) {
	clustertest.Run(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.WaitPlaced()
		away := (c.AwaitLeader(1) + 1) % 4
		for c.Nodes[away].Replica(1) == nil {
			away = (away + 1) % 4
		}
		if away == c.AwaitLeader(1) {
			away = (away + 1) % 4
		}
		if err := c.Nodes[away].ReplicaManager().AdmitOwnState(1); err != nil {
			t.Fatal(err)
		}
		node := c.Nodes[away].Stats().NodeID
		for i, n := range c.Nodes {
			if n.Replica(1) == nil {
				if err := c.Nodes[0].Operator().Move(t.Context(), 1, node, c.Nodes[i].Stats().NodeID); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.Wait(func() error {
			if c.Nodes[away].Replica(1) != nil {
				return errors.New("the replica is still there")
			}
			return nil
		})
		c.WaitPlaced()
		child := c.Split(0, 1, nil)
		c.WaitPlaced()
		from := c.Nodes[(c.AwaitLeader(child)+1)%4]
		for _, n := range c.Nodes {
			if n.Replica(child) != nil && !n.Replica(child).Leads() {
				from = n
			}
		}
		if err := c.Nodes[0].Operator().Move(t.Context(), child, from.Stats().NodeID, node); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if c.Nodes[away].Replica(child) == nil {
				return errors.New("the child gets no replica there")
			}
			return nil
		})
	})
}
