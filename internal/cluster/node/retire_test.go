package node_test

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

	"kahuna/internal/base/disktest"
	"kahuna/internal/base/longtest"
	"kahuna/internal/cluster/clustertest"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
)

// editReplicas changes which nodes are to have a partition.
func editReplicas(t *testing.T, c *clustertest.Cluster, id uint32, edit func(ids []string) []string) {
	t.Helper()
	err := c.Nodes[0].Meta().Change(t.Context(), "cluster", func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, err
		}
		r := s.FindRange(id)
		r.Replicas = edit(slices.Clone(r.Replicas))
		return s.Encode(), nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// takeAway has the cluster's state give a partition to all nodes but one, and waits until that one's replica is gone.
func takeAway(t *testing.T, c *clustertest.Cluster, id uint32, from int) {
	t.Helper()
	node := c.Nodes[from].Stats().NodeID
	gone := c.Nodes[from].Replica(id)
	editReplicas(t, c, id, func(ids []string) []string { return slices.DeleteFunc(ids, func(n string) bool { return n == node }) })
	c.Wait(func() error {
		if c.Nodes[from].Replica(id) == gone {
			return errors.New("the replica is still there")
		}
		return nil
	})
}

// A replica that was removed from a node and comes back there is a new one, with a log of its own, which a restart must not take
// for what the old one has left.
func TestAReplicaComesBack(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		away := (c.AwaitLeader(1) + 1) % 3
		for round := range 2 {
			for i := range 10 {
				c.Do(i%3, set(fmt.Sprint("k", i), fmt.Sprint(round, i)))
			}
			takeAway(t, c, 1, away)
			c.WaitReady(away) // the planner gives it back: there are too few replicas
			c.WaitPlaced()
			c.Stop(away)
			c.Open(away)
			c.WaitReady(away)
			for i := range 10 {
				if out := c.Do(away, get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(round, i) {
					t.Fatalf("k%d is %q", i, out[0].Value)
				}
			}
		}
	})
}

// hesitant sends late what partition 1 has for a node, heartbeats excepted.
type hesitant struct {
	raftgroup.Network
	to *atomic.Int32
}

func (h hesitant) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if bytes.HasPrefix(request, []byte{raftgroup.KindFirst, 1}) && addr == clustertest.Address(int(h.to.Load())) {
		time.Sleep(50 * time.Millisecond)
	}
	return h.Network.Call(ctx, addr, request)
}

// A replica that was removed and is given back at once gets its vote when it has something, not by what its node said of the old one. It knows the
// term that the old one was in, before anybody tells it: a leader of an earlier one may have been stopped since before the removal.
func TestAReplicaComesBackWithoutAVote(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		var away atomic.Int32
		away.Store(-1)
		c.Tune = func(_ int, cfg *cluster.Config) { cfg.Network = hesitant{cfg.Network, &away} }
		c.OpenAll()
		defer c.Close()
		at := (c.AwaitLeader(1) + 1) % 3
		id := c.Nodes[at].Stats().NodeID
		c.Do(at, set("k", "v"))
		asked := make(chan struct{})
		go func() { // it says how its replicas are, but for the last moments
			defer close(asked)
			for c.Nodes[at].Replica(1) != nil {
				_ = c.Nodes[at].Stats()
				time.Sleep(time.Millisecond)
			}
		}()
		term := c.Nodes[at].Replica(1).Group().Status().Term
		takeAway(t, c, 1, at)
		<-asked
		away.Store(int32(at))
		editReplicas(t, c, 1, func(ids []string) []string { return append(ids, id) })
		for c.Nodes[at].Replica(1) == nil {
			time.Sleep(time.Millisecond)
		}
		if now := c.Nodes[at].Replica(1).Group().Status().Term; now < term {
			t.Errorf("it begins in term %d, and was in term %d", now, term)
		}
		leader := c.Nodes[c.AwaitLeader(1)].Replica(1).Group()
		for !slices.ContainsFunc(leader.Status().Peers, func(p raftgroup.Peer) bool { return p.ID == id && p.Voter }) {
			time.Sleep(time.Millisecond)
		}
		if r := c.Nodes[at].Replica(1); r == nil || r.Group().Status().Applied == 0 {
			t.Error("it has a vote, and nothing else")
		}
	})
}

// A node that has lost its directory comes back as another one at the same address. It takes the lost one's place.
func TestANodeIsMadeAnewAtItsAddress(t *testing.T) {
	inCluster(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 10 {
			c.Do(i%3, set(fmt.Sprint("k", i), fmt.Sprint(i)))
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
			if out := c.Do(1+i%2, get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i) {
				t.Fatalf("k%d is %q", i, out[0].Value)
			}
		}
	})
}

// A node that was silent for so long that its replicas were made anew elsewhere is still a member: it comes back with its data
// directory, gives up what others have now, and gets its share again.
func TestADeadNodeComesBack(t *testing.T) {
	longtest.Mark(t)
	inCluster(t, 4, 4, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 10 {
			c.Do(i%4, set(fmt.Sprint("k", i), fmt.Sprint(i)))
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
			t.Fatal("it has nothing")
		}
		c.Stop(3)
		c.Wait(func() error {
			if n := has(); n > 0 {
				return fmt.Errorf("it still is to have %d replicas", n)
			}
			return nil
		})
		for i := range 10 {
			c.Do(i%3, set(fmt.Sprint("k", i), fmt.Sprint(i+1)))
		}
		c.Open(3)
		c.WaitReady(3)
		time.Sleep(placement.DefaultLimits().RestFor) // each partition may just have been moved
		c.Wait(func() error {
			if has() == 0 || c.Nodes[3].Stats().Replicas < 2 { // the meta group is one
				return errors.New("it has nothing")
			}
			return nil
		})
		c.WaitPlaced()
		if s := c.Nodes[0].Router().State().Node(id).Status; s != placement.Active {
			t.Errorf("it is %s", s)
		}
		for i := range 10 {
			if out := c.Do(3, get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i+1) {
				t.Fatalf("k%d is %q", i, out[0].Value)
			}
		}
	})
}

// A new node at the address of one that is away takes that one's place. If that comes back elsewhere after its replicas were made anew, it
// is told that it has left, and joins again with an empty data directory.
func TestADisplacedNodeComesBack(t *testing.T) {
	inCluster(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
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
		told := c.Expect(2)
		back.Network = c.Net.Node("node:moved")
		c.OpenWith(2, back)
		isTold(t, told)
		clustertest.Close(t, c.Nodes[2])
		back.Network, back.DataDir, back.RandomID = c.Net.Node("node:moved"), t.TempDir(), func() string { return fmt.Sprintf("%040x", 77) }
		c.OpenWith(2, back)
		c.WaitReady(2)
		c.WaitPlaced()
	})
}

// A node that was started with the wrong data directory is a new one, which takes the right one's place. As long as that has not left, it can be
// kept: the way that docs/operations.md names.
func TestAWrongDataDirectory(t *testing.T) {
	inCluster(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		right, wrong, n := c.Nodes[2].Stats().NodeID, fmt.Sprintf("%040x", 77), c.Nodes[0]
		c.Stop(2)
		cfg := c.Config(2)
		cfg.DataDir, cfg.RandomID = t.TempDir(), func() string { return wrong }
		c.OpenWith(2, cfg)
		c.Wait(func() error {
			if s := n.Router().State().Node(right).Status; s != placement.Leaving {
				return fmt.Errorf("the right one is %s", s)
			}
			return nil
		})
		c.Stop(2)
		if err := n.Drain(t.Context(), right, true); err != nil {
			t.Fatal(err)
		}
		c.Open(2)
		c.WaitReady(2)
		c.Wait(func() error { return n.Leave(t.Context(), wrong) })
		c.Wait(func() error {
			if s := n.Router().State().Node(wrong).Status; s != placement.Left {
				return fmt.Errorf("the wrong one is %s", s)
			}
			return nil
		})
		c.WaitPlaced()
		if s := n.Router().State().Node(right).Status; s != placement.Active {
			t.Errorf("the right one is %s", s)
		}
	})
}

// A birth that is handled only when the node has had the child's replica, and has given it away again, is of no effect.
func TestALateBirth(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		child := split(t, c, 0, 1, nil)
		c.WaitPlaced()
		away := (c.AwaitLeader(child) + 1) % 3
		takeAway(t, c, child, away)
		for range 100 {
			if err := c.Nodes[away].Deliver(1, child); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		c.WaitReady(away)
		c.WaitPlaced()
		sameEverywhere(t, c)
	})
}

// A snapshot that was received, and could not be installed before its replica was taken away, as on a full disk, keeps no other replica from the
// node.
func TestASnapshotThatIsNeverInstalled(t *testing.T) {
	inCluster(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.WaitPlaced()
		away := (c.AwaitLeader(1) + 1) % 4
		for c.Nodes[away].Replica(1) == nil {
			away = (away + 1) % 4
		}
		if away == c.AwaitLeader(1) {
			away = (away + 1) % 4
		}
		if err := c.Nodes[away].Admit(1); err != nil {
			t.Fatal(err)
		}
		node := c.Nodes[away].Stats().NodeID
		for i, n := range c.Nodes {
			if n.Replica(1) == nil {
				if err := c.Nodes[0].Move(t.Context(), 1, node, c.Nodes[i].Stats().NodeID); err != nil {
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
		child := split(t, c, 0, 1, nil)
		c.WaitPlaced()
		from := c.Nodes[(c.AwaitLeader(child)+1)%4]
		for _, n := range c.Nodes {
			if n.Replica(child) != nil && !n.Replica(child).Leads() {
				from = n
			}
		}
		if err := c.Nodes[0].Move(t.Context(), child, from.Stats().NodeID, node); err != nil {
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
