package router_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

const listedKeys = 30

// writeAll sets all listed keys to a value through a node.
func writeAll(c *clustertest.Cluster, through int, value string) {
	var writes []op.Op
	for i := range listedKeys {
		writes = append(writes, clustertest.Set(fmt.Sprintf("k%02d", i), value))
	}
	c.Do(through, writes...)
}

// expectListing lists the keys through a node, and returns how long that took after it had its timestamp.
func expectListing(t *testing.T, c *clustertest.Cluster, through int, value string) time.Duration {
	t.Helper()
	r := c.Nodes[through].Router()
	at, err := r.Now(t.Context(), 1)
	if err != nil {
		t.Error(err)
	}
	began := time.Now()
	out := r.ReadAt(t.Context(), at, []op.Op{&op.Scan{Space: op.SpaceKey, ByName: true, Limit: 100, Values: true}}, true)[0]
	if len(out.Items) != listedKeys || out.Err != nil {
		t.Errorf("node %d has listed %d keys: %v", through, len(out.Items), out.Err)
	}
	for i, it := range out.Items {
		if string(it.Key) != fmt.Sprintf("k%02d", i) || string(it.Value) != value {
			t.Errorf("node %d has listed %s as %q at position %d, want %q", through, it.Key, it.Value, i, value)
			break
		}
	}
	return time.Since(began)
}

// followerReads counts the reads that a node has served from replicas that it does not lead.
func followerReads(c *clustertest.Cluster, node int) (n uint64) {
	for _, r := range c.Nodes[node].Replicas() {
		if _, reads, _ := r.Stats(); !r.Leads() {
			n += reads
		}
	}
	return n
}

// notLeading returns a node that does not lead the first partition.
func notLeading(c *clustertest.Cluster) int { return (c.AwaitLeader(1) + 1) % 3 }

func TestFollowerListsAWriteThatWasJustAcknowledged(t *testing.T) {
	for _, partitions := range []int{1, 6} {
		clustertest.RunSteady(t, 3, partitions, func(t *testing.T, c *clustertest.Cluster) {
			node := notLeading(c)
			for round := range 20 {
				writeAll(c, round%3, fmt.Sprint(round))
				before := followerReads(c, node)
				var listings sync.WaitGroup
				for range 4 {
					listings.Go(func() { expectListing(t, c, node, fmt.Sprint(round)) })
				}
				listings.Wait()
				if reads := followerReads(c, node) - before; reads < 4 {
					t.Fatalf("with %d partitions, followers have served %d reads in round %d", partitions, reads, round)
				}
			}
		})
	}
}

func TestListingsGoToTheLeadersWhileAReplicaLags(t *testing.T) {
	clustertest.RunSteady(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		node := notLeading(c)
		writeAll(c, node, "old")
		expectListing(t, c, node, "old")
		release := holdApply(c, node)
		writeAll(c, c.Leader(1), "new")
		before := followerReads(c, node)
		first, second := expectListing(t, c, node, "new"), expectListing(t, c, node, "new")
		if first < 20*time.Millisecond || first > 50*time.Millisecond || second >= 20*time.Millisecond {
			t.Errorf("the first two listings took %v and %v, but only the first should wait", first, second)
		}
		release()
		time.Sleep(time.Second)
		if expectListing(t, c, node, "new"); followerReads(c, node) != before+1 {
			t.Errorf("the follower has served %d listings, want only the one after it has caught up", followerReads(c, node)-before)
		}
	})
}

// holdApply stops a node's replica of the first partition in the middle of its next entry.
func holdApply(c *clustertest.Cluster, node int) (release func()) {
	released := make(chan struct{})
	c.Nodes[node].Replica(1).Machine().Observe(func([]mvcc.Change) { <-released })
	c.Do(c.Leader(1), clustertest.Set("k00", "held"))
	time.Sleep(2 * time.Second)
	return func() { close(released) }
}

func TestListingOutlastsALeader(t *testing.T) {
	clustertest.RunSteady(t, 3, 6, func(t *testing.T, c *clustertest.Cluster) {
		node := c.AwaitLeader(0)
		writeAll(c, node, "v")
		c.Net.Isolate(c.PeerAddress((node + 1) % 3))
		if took := expectListing(t, c, node, "v"); took > 4*time.Second {
			t.Errorf("the listing took %v", took)
		}
	})
}

func TestOnlyLeadersListBeforeVersion9(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 3, 1, op.V8)
		defer c.Close()
		node := notLeading(c)
		writeAll(c, node, "v")
		if expectListing(t, c, node, "v"); followerReads(c, node) > 0 {
			t.Error("a follower has served a listing")
		}
	})
}
