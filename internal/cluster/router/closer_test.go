package router_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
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

// The other two nodes commit each write at once, so the listing after it waits for the whole sync of the follower.
func TestFollowerListsIfItsSyncEndsInTime(t *testing.T) {
	const rounds = 20
	for syncTime, wantsServed := range map[time.Duration]bool{19 * time.Millisecond: true, 25 * time.Millisecond: false} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			var isSlow [3]atomic.Bool
			c := clustertest.New(t, dir, 3, 1, 1)
			c.Tune = func(i int, cfg *node.Config) {
				cfg.KeepLeaders = true
				cfg.Log.Sync = func(*os.File) error {
					if isSlow[i].Load() {
						time.Sleep(syncTime)
					}
					return nil
				}
			}
			c.OpenAll()
			defer c.Close()
			follower := notLeading(c)
			isSlow[follower].Store(true)
			for round := range rounds {
				time.Sleep(1100 * time.Millisecond) // A failed round must not affect the next one.
				writeAll(c, c.Leader(1), fmt.Sprint(round))
				expectListing(t, c, follower, fmt.Sprint(round))
			}
			// A sync for another entry can delay a few rounds.
			if served := followerReads(c, follower); (served > rounds/2) != wantsServed {
				t.Errorf("with syncs of %v, the follower has served %d of %d listings", syncTime, served, rounds)
			}
		})
	}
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

// On a node without replicas, a listing sends one request to each leader for all of its partitions.
func TestListingAtTheLeadersOutlastsOne(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		defer c.Close()
		lister := c.AddNodeWithoutReplicas()
		leader := (c.AwaitLeader(0) + 1) % 3
		for _, id := range []uint32{1, 2} {
			c.Wait(func() error {
				return c.Nodes[lister].Operator().Lead(t.Context(), id, c.Nodes[leader].Identity().Node())
			})
		}
		writeAll(c, lister, "v")
		c.Net.Isolate(c.PeerAddress(leader))
		if took := expectListing(t, c, lister, "v"); took > 2*time.Second {
			t.Errorf("the listing took %v", took)
		}
	})
}

// checkSequence checks a listing of keys to which one writer assigns 0, 1, 2 and so on in turn. It must show the state after
// some number of writes, which is at least acked.
func checkSequence(values []int, acked int) error {
	last := slices.Max(values)
	for i, v := range values {
		if v%listedKeys != i || v <= last-listedKeys {
			return fmt.Errorf("%v is no state of the keys", values)
		}
	}
	if last < acked {
		return fmt.Errorf("%v lacks the write of %d", values, acked)
	}
	return nil
}

func TestStaleAndMixedListingsAreFound(t *testing.T) {
	values := make([]int, listedKeys)
	for i := range values {
		values[i] = i
	}
	good, stale := checkSequence(values, listedKeys-1), checkSequence(values, listedKeys)
	values[1] += listedKeys
	if mixed := checkSequence(values, 0); good != nil || stale == nil || mixed == nil {
		t.Errorf("got %v, %v and %v", good, stale, mixed)
	}
}

func TestListingsAreLinearizableThroughFaults(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		ctx, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		var acked, listed atomic.Int64
		// A late copy of a failed write must not follow a later write, so each has the previous value as its condition.
		write := func(n int) {
			o := &op.Set{Key: fmt.Appendf(nil, "k%02d", n%listedKeys), Value: fmt.Append(nil, n), Cond: op.IfRev, CondRev: uint64(n / listedKeys)}
			for i := n; ctx.Err() == nil; i++ {
				if c.Nodes[i%3].Router().Do(ctx, []op.Op{o})[0].Succeeded() {
					acked.Store(int64(n))
					return
				}
			}
		}
		for n := range listedKeys {
			write(n)
		}
		clients.Go(func() {
			for n := listedKeys; clock.Pause(ctx, 30*time.Millisecond); n++ {
				write(n)
			}
		})
		for _, n := range c.Nodes {
			clients.Go(func() {
				for clock.Pause(ctx, 17*time.Millisecond) {
					least := acked.Load()
					values := listNumbers(ctx, n.Router())
					if values == nil {
						continue
					}
					if err := checkSequence(values, int(least)); err != nil || len(values) != listedKeys {
						t.Errorf("a listing of %d keys: %v", len(values), err)
						return
					}
					listed.Add(1)
				}
			})
		}
		onFollowers := func() uint64 { return followerReads(c, 0) + followerReads(c, 1) + followerReads(c, 2) }
		for node := range 3 {
			before := onFollowers()
			c.Wait(func() error {
				if onFollowers() < before+200 {
					return errors.New("followers serve no listings")
				}
				return nil
			})
			c.Net.Isolate(c.PeerAddress(node))
			time.Sleep(4 * time.Second)
			c.Net.Heal()
			c.WaitPlaced()
			child := c.Split(node, 1, nil)
			time.Sleep(2 * time.Second)
			c.Merge(node, 1, child)
		}
		if acked.Load() < 200 || listed.Load() < 1000 {
			t.Errorf("the run had %d writes and %d listings", acked.Load(), listed.Load())
		}
	})
}

// listNumbers returns the values of all keys, or nil if the cluster is unavailable.
func listNumbers(ctx context.Context, r *router.Router) (values []int) {
	at, err := r.Now(ctx, 1)
	if err != nil {
		return nil
	}
	for _, it := range r.ReadAt(ctx, at, []op.Op{&op.Scan{Space: op.SpaceKey, ByName: true, Limit: 100, Values: true}}, true)[0].Items {
		n, _ := strconv.Atoi(string(it.Value)) // The check rejects the 0 of a malformed value.
		values = append(values, n)
	}
	return values
}
