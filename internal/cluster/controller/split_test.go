package controller_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// Splits at a slot, at a key and in the middle keep all data on every node, also across a restart.
func TestSplit(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, nodes := range []int{1, 3} {
		clustertest.Run(t, nodes, 1, func(t *testing.T, c *clustertest.Cluster) {
			n := c.NewKeys()
			n.Write(0, 40, "k%d")
			n.Write(0, 40, "{tag}%02d")
			first := c.Split(nodes-1, 1, nil)
			n.Check(nodes - 1)
			n.Write(0, 20, "more%d")
			owner := c.Nodes[0].Router().Partition(op.Key([]byte("{tag}")))
			second := c.Split(0, owner, clustertest.Position("{tag}20"))
			if first != 2 || second != 3 {
				t.Errorf("the children are %d and %d", first, second)
			}
			n.Check(0)
			r := c.Nodes[0].Router()
			if a, b := r.Partition(op.Key([]byte("{tag}19"))), r.Partition(op.Key([]byte("{tag}20"))); a == b || b != second {
				t.Errorf("keys of one slot are in %d and %d", a, b)
			}
			n.Write(0, 20, "{tag}x%02d")
			for i := range c.Nodes {
				n.Check(i)
			}
			c.CheckReplicas()
			for i := range c.Nodes {
				c.Stop(i)
			}
			for i := range c.Nodes {
				c.Open(i)
			}
			for i := range c.Nodes {
				c.WaitReady(i)
			}
			n.Check(0)
			c.CheckReplicas()
		})
	}
}

// A waiter follows its lock into the split child, and the holder keeps the lock.
func TestWaiterFollowsSplit(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		lock := func(owner string) *op.LockAcquire {
			return &op.LockAcquire{Name: []byte("deploy"), Owner: []byte(owner), TTLMilli: 60_000}
		}
		token := c.Do(0, lock("a"))[0].Int
		through := (c.Leader(1) + 1) % 3
		got := make(chan op.Outcome, 2)
		for _, i := range []int{through, c.Leader(1)} {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
				defer cancel()
				got <- c.Nodes[i].Waits().Wait(ctx, lock(fmt.Sprint("b", i)))
			}()
		}
		c.Wait(func() error {
			if c.Do(0, &op.LockInfo{Name: []byte("deploy")})[0].Int != 2 {
				return errors.New("not all waiters are queued")
			}
			return nil
		})
		child := c.Split(0, 1, clustertest.Position("deploy"))
		c.Wait(func() error {
			if c.Do(0, &op.LockInfo{Name: []byte("deploy")})[0].Int != 2 {
				return errors.New("not all waiters are queued")
			}
			return nil
		})
		if id := c.Nodes[0].Router().Partition(op.Lock([]byte("deploy"))); id != child {
			t.Fatalf("the lock is in partition %d", id)
		}
		for range 2 {
			held := c.Do(0, &op.LockInfo{Name: []byte("deploy")})[0].Lock.Holds
			if len(held) != 1 || held[0].Token < op.Timestamp(token) {
				t.Fatalf("%+v", held)
			}
			token = int64(held[0].Token)
			c.Do(0, &op.LockRelease{Name: []byte("deploy"), Owner: held[0].Owner})
			if out := <-got; out.Err != nil || !out.Done || out.Int <= token {
				t.Fatalf("%+v, %v", out.Result, out.Err)
			}
		}
	})
}

// An operation for one partition that spans two after a split is refused as a whole, whether or not
// the router knows of the split.
func TestOperationSpanningSplit(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("{t}1", "1"), clustertest.Set("{t}9", "9"))
		c.Split(0, 1, clustertest.Position("{t}5"))
		both := &op.Multi{Ops: []op.Op{clustertest.Set("{t}1", "x"), clustertest.Set("{t}9", "x")}}
		out := c.Nodes[0].Router().Do(t.Context(), []op.Op{both})[0]
		if !errors.Is(out.Err, router.ErrParted) || !errors.Is(out.Err, router.ErrTryAgain) {
			t.Errorf("%+v, %v", out.Result, out.Err)
		}
		if got := c.Do(0, clustertest.Get("{t}1"), clustertest.Get("{t}9")); string(got[0].Value) != "1" || string(got[1].Value) != "9" {
			t.Errorf("%q and %q", got[0].Value, got[1].Value)
		}
	})
}

// A new replica receives no log entries of the partition's earlier range, which it would apply
// against the current range.
func TestReplicaCreatedAfterSplit(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewKeys()
		n.Write(0, 40, "k%d")
		c.Split(0, 1, nil)
		away := (c.Leader(1) + 1) % 3
		c.RemoveReplica(1, away)
		c.WaitReady(away) // The planner adds it again.
		n.Write(0, 10, "more%d")
		c.CheckReplicas()
		n.Check(away)
	})
}

// A node that missed a split and its log entries first receives a snapshot of the parent, which
// frees the child's range, and then one of the child.
func TestNodeThatMissedASplit(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewKeys()
		n.Write(0, 40, "k%d")
		away := (c.Leader(1) + 1) % 3
		c.Stop(away)
		here := (away + 1) % 3
		c.Split(here, 1, nil)
		n.Write(here, 40, "more%d")
		for _, node := range c.Nodes {
			for id := uint32(1); node != nil && id < 3; id++ {
				c.Wait(func() error { return node.Replica(id).Group().CompactPast(node.Replica(id).Machine().Applied()) })
			}
		}
		n.Write(here, 5, "last%d")
		c.Open(away)
		c.WaitReady(away)
		c.CheckReplicas()
		n.Check(away)
	})
}

// The next leader continues an unfinished split, and a canceled split never happens.
func TestCanceledSplit(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("a", "1"))
		err := c.Nodes[0].Meta().Change(t.Context(), meta.StateKey, func(value []byte) ([]byte, error) {
			s, err := placement.Decode(value)
			if err != nil {
				return nil, err
			}
			next, err := placement.Apply(s, []placement.Decision{{Kind: placement.Split, Range: 1, At: op.Position{Slot: 7}},
				{Kind: placement.Cancel, Range: 1}}, 1)
			if err != nil {
				return nil, err
			}
			return next.Encode(), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if s := c.Nodes[0].Router().State(); s.NextID < 3 || len(s.Changes) > 0 {
				return fmt.Errorf("changes in flight: %+v", s.Changes)
			}
			return nil
		})
		if s := c.Nodes[0].Replica(1).Machine().State(); s.Epoch != 2 || len(s.Children) > 0 || c.Nodes[0].Replica(2) != nil {
			t.Errorf("%+v", s)
		}
		if child := c.Split(0, 1, nil); child != 3 {
			t.Errorf("the next child is %d: an id was used twice", child)
		}
	})
}

func TestSplitIsRefused(t *testing.T) {
	clustertest.Run(t, 1, 2, func(t *testing.T, c *clustertest.Cluster) {
		for what, err := range map[string]error{
			"meta":           second(c.Nodes[0].Operator().Split(t.Context(), 0, nil)),
			"unknown":        second(c.Nodes[0].Operator().Split(t.Context(), 9, nil)),
			"another's slot": second(c.Nodes[0].Operator().Split(t.Context(), 1, &op.Position{Slot: 9000})),
			"its beginning":  second(c.Nodes[0].Operator().Split(t.Context(), 2, &op.Position{Slot: 8192})),
		} {
			if !errors.Is(err, operator.ErrRefused) || strings.Contains(err.Error(), "an operator") {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

func second(_ uint32, err error) error { return err }

// A deposed leader must not record a split in the cluster state. Once the state has two partitions,
// a new TSO leader assumes that the parent's leader knows of the split, and that leader may be the
// last to apply it.
func TestOnlyLeaderCommitsSplit(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		child, err := c.Nodes[leader].Operator().Split(t.Context(), 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		deposed := c.Nodes[(leader+1)%3]
		c.Wait(func() error {
			if len(deposed.Replica(1).Machine().State().Children) == 0 {
				return errors.New("the node has not applied the split")
			}
			return nil
		})
		split := &placement.Change{Kind: placement.Split, Range: 1, Other: child}
		if err := deposed.Controller().Execute(t.Context(), split); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Error(err)
		}
	})
}
