package controller_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// gone waits until no node has a replica of a partition.
func gone(t *testing.T, c *clustertest.Cluster, id uint32) {
	t.Helper()
	c.Wait(func() error {
		for i, n := range c.Nodes {
			if n != nil && n.Replica(id) != nil {
				return fmt.Errorf("node %d has a replica of partition %d", i, id)
			}
		}
		return nil
	})
}

// Splits and merges, at slot boundaries and within a slot, keep all data on every node, also across
// a restart. Partition IDs are not reused.
func TestMerge(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, nodes := range []int{1, 3} {
		clustertest.Run(t, nodes, 2, func(t *testing.T, c *clustertest.Cluster) {
			n := c.NewKeys()
			n.Write(0, 40, "k%d")
			n.Write(0, 20, "{tag}%02d")
			if left := c.Merge(nodes-1, 2, 1); left != 1 {
				t.Errorf("the left partition is %d", left)
			}
			n.Check(nodes - 1)
			n.Write(0, 20, "more%d")
			child := c.Split(0, 1, clustertest.Position("{tag}10"))
			if child != 3 {
				t.Errorf("the child is %d", child)
			}
			n.Write(0, 10, "{tag}x%02d")
			c.Merge(0, 1, child)
			n.Write(0, 10, "{tag}y%02d")
			for i := range c.Nodes {
				n.Check(i)
			}
			gone(t, c, 2)
			gone(t, c, child)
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
			if last := c.Split(0, 1, nil); last != 4 {
				t.Errorf("the last child is %d", last)
			}
			n.Check(nodes - 1)
		})
	}
}

// Splits and merges under load through all nodes lose no write and cause no stale read.
func TestMergeUnderLoad(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan map[string]int64)
		for i := range 3 {
			go func() {
				counts := map[string]int64{}
				for k := 0; ctx.Err() == nil; k++ {
					key := fmt.Sprintf("n%d-%d", i, k%17)
					out := c.Nodes[i].Router().Do(t.Context(), []op.Op{&op.Incr{Key: []byte(key), Delta: 1}})[0]
					if out.Err != nil {
						t.Errorf("%s: %v", key, out.Err)
						break
					}
					if counts[key]++; out.Int != counts[key] {
						t.Errorf("%s is %d, and was written %d times", key, out.Int, counts[key])
						break
					}
					if read := c.Nodes[(i+1)%3].Router().Do(t.Context(), []op.Op{clustertest.Get(key)})[0]; string(read.Value) != fmt.Sprint(counts[key]) {
						t.Errorf("%s is read as %q, and was written %d times", key, read.Value, counts[key])
						break
					}
					time.Sleep(10 * time.Millisecond) // Otherwise virtual time barely advances.
				}
				done <- counts
			}()
		}
		for range 3 {
			time.Sleep(100 * time.Millisecond)
			c.Merge(1, 1, c.Nodes[1].Router().State().Ranges[1].ID)
			time.Sleep(100 * time.Millisecond)
			c.Split(2, 1, nil)
		}
		cancel()
		for range 3 {
			<-done
		}
		c.CheckReplicas()
	})
}

// A waiter follows its lock into the left partition, and the holder keeps the lock for a full
// lease.
func TestWaiterFollowsMerge(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		name := "deploy"
		for i := 0; c.Nodes[0].Router().Partition(op.Lock([]byte(name))) != 2; i++ {
			name = fmt.Sprint("deploy", i)
		}
		lock := func(owner string, ttl int64) *op.LockAcquire {
			return &op.LockAcquire{Name: []byte(name), Owner: []byte(owner), TTLMilli: ttl}
		}
		info := func() op.Outcome { return c.Do(0, &op.LockInfo{Name: []byte(name)})[0] }
		token := c.Do(0, lock("a", 10_000))[0].Int
		got := make(chan op.Outcome, 3)
		for i := range 3 {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
				defer cancel()
				got <- c.Nodes[i].Waits().Wait(ctx, lock(fmt.Sprint("b", i), 60_000))
			}()
		}
		waiting := func(n int64) {
			t.Helper()
			c.Wait(func() error {
				if all := info().Int; all != n {
					return fmt.Errorf("%d wait", all)
				}
				return nil
			})
		}
		waiting(3)
		time.Sleep(5 * time.Second)
		c.Merge(0, 1, 2)
		waiting(3)
		if held := info().Lock.Holds; len(held) != 1 || string(held[0].Owner) != "a" || held[0].TTLMilli < 4000 || held[0].TTLMilli > 5100 { // the merge keeps the remaining 5 s
			t.Fatalf("%+v", held)
		}
		out := <-got // The lease of a has expired, which only the log records.
		if out.Err != nil || !out.Done || out.Int <= token {
			t.Fatalf("%+v, %v", out.Result, out.Err)
		}
		for range 2 {
			token = out.Int
			c.Do(0, &op.LockRelease{Name: []byte(name), Owner: info().Lock.Holds[0].Owner})
			if out = <-got; out.Err != nil || !out.Done || out.Int <= token {
				t.Fatalf("%+v, %v", out.Result, out.Err)
			}
		}
	})
}

// All members learn immediately that a merge is committed, even without other writes. Until then
// they cannot serve the right range, and its lock waiters are not queued.
func TestFollowersLearnOfMergeImmediately(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		for range 3 {
			time.Sleep(5 * time.Second)
			right := c.Nodes[0].Router().State().Ranges[1].ID
			begin(t, c, 0, placement.Decision{Kind: placement.Merge, Range: 1, Other: right})
			var first time.Time
			for have := 3; have > 0; time.Sleep(time.Millisecond) {
				have = 0
				for _, n := range c.Nodes {
					if n.Replica(right) != nil {
						have++
					}
				}
				if have < 3 && first.IsZero() {
					first = time.Now()
				}
			}
			if took := time.Since(first); took > 100*time.Millisecond {
				t.Errorf("the last node learned of the merge after %v", took)
			}
			c.WaitPlaced()
			c.Split(0, 1, nil)
		}
	})
}

// A merge is abandoned if a member does not take part, and both partitions keep serving.
func TestMergeWithoutAMember(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewKeys()
		n.Write(0, 40, "k%d")
		away := 3 - c.Leader(1) - c.Leader(2)
		if c.Leader(1) == c.Leader(2) {
			away = (c.Leader(1) + 1) % 3
		}
		here := c.Leader(1)
		begin(t, c, here, placement.Decision{Kind: placement.Merge, Range: 1, Other: 2})
		c.Net.Isolate(clustertest.Address(away))
		c.Wait(func() error {
			if s := c.Nodes[here].Router().State(); len(s.Changes) > 0 {
				return fmt.Errorf("changes in flight: %+v", s.Changes)
			}
			return nil
		})
		n.Write(here, 20, "more%d")
		n.Check(here)
		if _, err := c.Nodes[here].Operator().Merge(t.Context(), 1, 2); err == nil {
			t.Error("the merge happened without a member")
		}
		c.Net.Heal()
		c.WaitReady(away)
		n.Check(away)
		c.Merge(away, 1, 2)
		n.Check(away)
		c.CheckReplicas()
	})
}

// begin applies steps to the cluster state.
func begin(t *testing.T, c *clustertest.Cluster, through int, decisions ...placement.Decision) {
	t.Helper()
	// The planner cancels changes that began long ago.
	now, err := c.Nodes[through].Router().Now(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	err = c.Nodes[through].Meta().Change(t.Context(), meta.StateKey, func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, err
		}
		next, err := placement.Apply(s, decisions, now)
		if err != nil {
			return nil, err
		}
		return next.Encode(), nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A merge that is canceled in time never happens, and both partitions keep serving.
func TestCanceledMerge(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewKeys()
		n.Write(0, 20, "k%d")
		begin(t, c, 0, placement.Decision{Kind: placement.Merge, Range: 1, Other: 2}, placement.Decision{Kind: placement.Cancel, Range: 1})
		c.Wait(func() error {
			if s := c.Nodes[0].Router().State(); len(s.Changes) > 0 || len(s.Ranges) != 2 {
				return fmt.Errorf("changes in flight: %+v", s.Changes)
			}
			return nil
		})
		n.Write(0, 20, "more%d")
		n.Check(0)
		for i := range c.Nodes {
			c.WaitReady(i)
			for id := uint32(1); id < 3; id++ {
				if s := c.Nodes[i].Replica(id).Machine().State(); s.Frozen.By != 0 || len(s.Subsumed) > 0 {
					t.Errorf("%+v", s)
				}
			}
		}
		c.Merge(0, 1, 2)
		n.Check(2)
	})
}

// A node that lags only in the left log receives a snapshot of the left partition, and destroys its
// right replica.
func TestNodeThatMissedAMerge(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewKeys()
		n.Write(0, 40, "k%d")
		away := (c.Leader(1) + 1) % 3
		here := c.Leader(1)
		began := time.Now()
		begin(t, c, here, placement.Decision{Kind: placement.Merge, Range: 1, Other: 2})
		// Stop the node as soon as the left log has the merge. Its right replica is frozen, and it
		// does not know of the merge.
		for c.Nodes[here].Replica(1) == nil || len(c.Nodes[here].Replica(1).Machine().State().Subsumed) == 0 {
			if time.Sleep(50 * time.Microsecond); time.Since(began) > time.Minute {
				t.Fatalf("nothing was decided: %+v, %+v", c.Nodes[here].Router().State().Changes, c.Nodes[here].Replica(1).Machine().State())
			}
		}
		c.Net.Isolate(clustertest.Address(away))
		missed := len(c.Nodes[away].Replica(1).Machine().State().Subsumed) == 0
		c.Wait(func() error {
			if s := c.Nodes[here].Router().State(); len(s.Ranges) > 1 {
				return errors.New("the range map does not show the merge")
			}
			return nil
		})
		n.Write(here, 40, "more%d")
		for i, node := range c.Nodes {
			if i != away {
				c.Wait(func() error { return node.Replica(1).Group().CompactPast(node.Replica(1).Machine().Applied()) })
			}
		}
		n.Write(here, 5, "last%d")
		c.Net.Heal()
		c.WaitReady(away)
		gone(t, c, 2)
		c.CheckReplicas()
		n.Check(away)
		t.Logf("the merge was missed: %v", missed)
	})
}

// A leader is partitioned after its last write commits and before it learns that. When it returns,
// the partition has moved away and been merged. The write must not run again.
func TestInDoubtWriteBeforeMerge(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.Router.Timeout = 9 * time.Second }
		c.OpenAll()
		old := c.AwaitLeader(2)
		here, there := (old+1)%3, (old+2)%3
		key := ""
		for i := 0; key == "" || c.Nodes[old].Router().Partition(op.Key([]byte(key))) != 2; i++ {
			key = fmt.Sprint("k", i)
		}
		before := c.Nodes[old].Replica(2).Group().Status().Last
		ended := make(chan op.Outcome)
		go func() {
			ended <- c.Nodes[old].Router().Do(t.Context(), []op.Op{&op.Incr{Key: []byte(key), Delta: 1}})[0]
		}()
		inLog := func(i int) {
			for c.Nodes[i].Replica(2).Group().Status().Last == before {
				time.Sleep(10 * time.Microsecond)
			}
		}
		inLog(old)
		c.Net.Cut(clustertest.Address(here), clustertest.Address(old))
		c.Net.Cut(clustertest.Address(there), clustertest.Address(old))
		inLog(here)
		c.Net.Isolate(clustertest.Address(old))

		away := c.Nodes[old].Stats().NodeID
		begin(t, c, here, placement.Decision{Kind: placement.SetReplicas, Range: 1, From: away},
			placement.Decision{Kind: placement.SetReplicas, Range: 2, From: away})
		for id := uint32(1); id < 3; id++ {
			if err := c.Nodes[here].Operator().SetReplication(t.Context(), id, 2); err != nil {
				t.Fatal(err)
			}
		}
		c.Merge(here, 1, 2)
		c.Wait(func() error {
			if c.Nodes[here].Replica(2) != nil || c.Nodes[there].Replica(2) != nil {
				return errors.New("what is left of the partition is still there")
			}
			return nil
		})
		c.Net.Heal()
		out := <-ended
		if got := string(c.Do(here, clustertest.Get(key))[0].Value); got != "1" || !errors.Is(out.Err, router.ErrUncertain) {
			t.Errorf("%q after one increment, which ended with %d, %v", got, out.Int, out.Err)
		}
	})
}

func TestMergeIsRefused(t *testing.T) {
	clustertest.Run(t, 3, 3, func(t *testing.T, c *clustertest.Cluster) {
		for what, ids := range map[string][2]uint32{"meta": {0, 1}, "unknown": {1, 9}, "not neighbours": {1, 3}, "itself": {2, 2}} {
			if _, err := c.Nodes[0].Operator().Merge(t.Context(), ids[0], ids[1]); !errors.Is(err, operator.ErrRefused) {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

// A leader with a stale cluster state neither executes an abandoned change nor cancels a newer one.
func TestStaleChangesAreNotExecuted(t *testing.T) {
	clustertest.Run(t, 1, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		old := placement.Change{Kind: placement.Merge, Range: 1, Other: 2, Began: 5}
		if err := n.Controller().Execute(t.Context(), &old); err != nil {
			t.Error(err)
		}
		if err := n.Controller().Execute(t.Context(),
			&placement.Change{Kind: placement.Split, Range: 1, Other: 3, At: op.Position{Slot: 7}}); err == nil {
			t.Error("an unplanned split was executed")
		}
		for id := uint32(1); id < 3; id++ {
			if s := n.Replica(id).Machine().State(); s.Epoch != 1 || s.Frozen.By != 0 || len(s.Subsumed) > 0 || len(s.Children) > 0 {
				t.Errorf("%+v", s)
			}
		}
		old.Cancel = true // Another leader abandoned it, and this one is late.
		if err := n.Controller().Execute(t.Context(), &old); err != nil {
			t.Error(err)
		}
		if _, err := n.Operator().Merge(t.Context(), 1, 2); err != nil || len(n.Router().State().Ranges) != 1 {
			t.Error(err)
		}
	})
}

// A freeze request that arrives after the merge was abandoned has no effect. Nothing would unfreeze
// the partition.
func TestLateFreeze(t *testing.T) {
	clustertest.Run(t, 1, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		left, right := n.Replica(1), n.Replica(2)
		at, err := n.Controller().CallMerge(t.Context(), "look", left, right, 0)
		if err != nil || at != 1 {
			t.Fatal(at, err)
		}
		if epoch, err := n.Controller().CallMerge(t.Context(), "unfreeze", left, right, 0); err != nil || epoch != 2 {
			t.Fatal(epoch, err)
		}
		if _, err := n.Controller().CallMerge(t.Context(), "freeze", left, right, at); err == nil || right.Frozen() {
			t.Error("the partition was frozen for an abandoned merge")
		}
		if _, err := n.Controller().CallMerge(t.Context(), "freeze", left, right, 2); err != nil || !right.Frozen() {
			t.Error(err)
		}
	})
}
