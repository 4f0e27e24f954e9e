package router_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// disks are the disks of three nodes.
type disks struct {
	syncTime atomic.Int64 // how long a sync of a log takes, as a time.Duration
	full     [3]atomic.Bool
}

// withDisks runs a test on three nodes with the default timing, whose leaderships do not move.
func withDisks(t *testing.T, partitions int, test func(t *testing.T, c *clustertest.Cluster, d *disks)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c, d := clustertest.New(t, dir, 3, partitions, 1), new(disks)
		c.Tune = func(i int, cfg *node.Config) {
			const reserve = 1 << 40
			cfg.Timing, cfg.KeepLeaders, cfg.DiskReserveBytes = raftgroup.Timing{}, true, reserve
			cfg.Log.SegmentBytes = 8 << 20
			cfg.Log.Sync = func(*os.File) error {
				time.Sleep(time.Duration(d.syncTime.Load()))
				return nil
			}
			cfg.DiskFree = func() (uint64, error) {
				if d.full[i].Load() {
					return reserve / 100 * 55, nil // Deletions are refused too.
				}
				return 2 * reserve, nil
			}
		}
		c.OpenAll()
		defer c.Close()
		defer d.syncTime.Store(0)
		test(t, c, d)
	})
}

// repeat calls f from several goroutines until the function that it returns is called.
func repeat(goroutines int, pause time.Duration, f func(i int)) (stop func()) {
	var running sync.WaitGroup
	var stopped atomic.Bool
	for i := range goroutines {
		running.Go(func() {
			for time.Sleep(pause * time.Duration(i) / time.Duration(goroutines)); !stopped.Load(); time.Sleep(pause) {
				f(i)
			}
		})
	}
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

func acquire(name, owner string) *op.LockAcquire {
	return &op.LockAcquire{Name: []byte(name), Owner: []byte(owner), TTLMilli: 60_000}
}

func extend(name string) op.Op {
	return &op.LockExtend{Name: []byte(name), Owner: []byte("holder"), TTLMilli: 60_000}
}

func release(name string) op.Op { return &op.LockRelease{Name: []byte(name), Owner: []byte("holder")} }

// Pipelines fill the leader's queue and the forward queues of both followers.
func TestRenewalsOvertakeOtherWrites(t *testing.T) {
	withDisks(t, 1, func(t *testing.T, c *clustertest.Cluster, d *disks) {
		const syncTime = 200 * time.Millisecond
		for i := range c.Nodes {
			c.Do(i, acquire(fmt.Sprint(i), "holder"))
		}
		d.syncTime.Store(int64(syncTime))
		load := slices.Repeat([]op.Op{&op.Delete{Key: []byte("k")}}, router.BatchOpsMax)
		ctx, cancel := context.WithCancel(t.Context())
		defer repeat(3*36, syncTime, func(i int) { c.Nodes[i%3].Router().Do(ctx, load) })()
		defer cancel()
		time.Sleep(2 * syncTime)
		if queued := c.Nodes[c.Leader(1)].Replica(1).QueuedOps(); queued < 15_000 {
			t.Fatalf("only %d operations are queued", queued)
		}
		var holders sync.WaitGroup
		for i, n := range c.Nodes {
			name := fmt.Sprint(i)
			holders.Go(func() {
				check := &op.LockInfo{Name: []byte(name)}
				mixed := []op.Op{check, extend(name), check, extend(name), clustertest.Get("k")}
				began := time.Now()
				if out := n.Router().DoFirstRun(t.Context(), mixed, nil); len(out) != 4 || !out[3].Done || time.Since(began) > 5*syncTime {
					t.Errorf("node %d: renewals among reads took %v and ended with %+v", i, time.Since(began), out)
				}
				pipeline := append(slices.Repeat([]op.Op{extend(name)}, 100), release(name))
				for _, ops := range [][]op.Op{{extend(name)}, pipeline} {
					began := time.Now()
					out := n.Router().DoFirstRun(t.Context(), ops, nil)
					failed := slices.IndexFunc(out, func(o op.Outcome) bool { return o.Err != nil || !o.Done })
					if took := time.Since(began); len(out) != len(ops) || failed >= 0 || took > 5*syncTime {
						t.Errorf("node %d: %d renewals took %v and have %d outcomes, the first with %v; number %d failed",
							i, len(ops), took, len(out), out[0].Err, failed)
					}
				}
			})
		}
		holders.Wait()
	})
}

// The logs of all groups share a sync, so an entry can take two of them, and a write two entries.
func TestSlowSyncsEverywhereFailNoWrite(t *testing.T) {
	longtest.SkipIfQuick(t)
	for _, partitions := range []int{1, 3} {
		withDisks(t, partitions, func(t *testing.T, c *clustertest.Cluster, d *disks) {
			for id := range partitions {
				c.Wait(func() error {
					return c.Nodes[0].Operator().Lead(t.Context(), uint32(id+1), c.Nodes[id].Identity().Node())
				})
			}
			for i := range 12 { // Held locks make the leaders advance the lease clock.
				c.Do(0, acquire(fmt.Sprint(i), "holder"))
			}
			defer repeat(36, 700*time.Millisecond, func(i int) {
				began := time.Now()
				out := c.Nodes[i%3].Router().Do(t.Context(), []op.Op{clustertest.Set(fmt.Sprint(i), "v")})[0]
				if took := time.Since(began); out.Err != nil || took > 4400*time.Millisecond {
					t.Errorf("%d partitions, node %d: %v after %v", partitions, i%3, out.Err, took)
				}
			})()
			time.Sleep(5 * time.Second)
			d.syncTime.Store(int64(900 * time.Millisecond))
			time.Sleep(40 * time.Second)
		})
	}
}

func TestRenewalsContinueOnAFullDisk(t *testing.T) {
	withDisks(t, 1, func(t *testing.T, c *clustertest.Cluster, d *disks) {
		leader := c.AwaitLeader(1)
		follower := (leader + 1) % 3
		for k, nodes := range []struct{ full, via int }{{leader, leader}, {leader, follower}} {
			name, n := fmt.Sprint("lock", k), c.Nodes[nodes.via]
			token := c.Do(leader, acquire(name, "holder"))[0].Int
			d.full[nodes.full].Store(true)
			time.Sleep(200 * time.Millisecond)

			written, _, _ := c.Nodes[leader].Replica(1).Stats()
			for _, o := range []op.Op{acquire(name, "other"), acquire("free", "holder")} {
				if out := n.Router().Do(t.Context(), []op.Op{o})[0]; !errors.Is(out.Err, router.ErrTryAgain) {
					t.Errorf("%+v: a new hold ended with %+v", nodes, out)
				}
			}
			if now, _, _ := c.Nodes[leader].Replica(1).Stats(); now != written {
				t.Errorf("%+v: refused attempts have written %d operations", nodes, now-written)
			}
			for _, out := range []op.Outcome{
				n.Router().Do(t.Context(), []op.Op{extend(name)})[0],
				n.Router().Do(t.Context(), []op.Op{acquire(name, "holder")})[0],
				n.Waits().Wait(t.Context(), acquire(name, "holder")),
			} {
				if out.Err != nil || out.Int != token {
					t.Errorf("%+v: a renewal ended with %+v", nodes, out)
				}
			}
			ops := []op.Op{acquire(name, "holder"), clustertest.Set("k", "v"), extend(name), release(name), acquire(name, "holder")}
			out := n.Router().DoFirstRun(t.Context(), ops, nil)
			for i, done := range []bool{true, false, true, true, false} {
				if out[i].Done != done || errors.Is(out[i].Err, router.ErrTryAgain) == done {
					t.Errorf("%+v: operation %d of a pipeline ended with %+v", nodes, i, out[i])
				}
			}
			d.full[nodes.full].Store(false)
			time.Sleep(200 * time.Millisecond)
		}
	})
}

// Each kind of plain request fails within the timeout, at a leader that has lost its majority and at a follower.
func TestRequestsFailInTimeWithoutAMajority(t *testing.T) {
	withDisks(t, 3, func(t *testing.T, c *clustertest.Cluster, _ *disks) {
		set, get := clustertest.Set("a", "v"), clustertest.Get("b")
		requests := [][]op.Op{{set}, {get}, {extend("l")}, {set, get, clustertest.Set("c", "v")}, {&op.LockInfoAt{Name: []byte("l")}}}
		for i := range c.Nodes {
			c.Do(i, set)
		}
		for i := range c.Nodes {
			c.Net.Isolate(clustertest.Address(i))
		}
		defer repeat(3*len(requests)*4, 3*time.Second, func(i int) {
			began, ops := time.Now(), requests[i/3%len(requests)]
			out := c.Nodes[i%3].Router().Do(t.Context(), ops)
			if took := time.Since(began); out[0].Err == nil || took > router.DefaultTimeout+100*time.Millisecond {
				t.Errorf("node %d: a %T ended with %v after %v", i%3, ops[0], out[0].Err, took)
			}
		})()
		time.Sleep(12 * time.Second)
	})
}
