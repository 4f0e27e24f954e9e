package coord_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

func pushJobs(key string, jobs, jobBytes int) *op.ListPush {
	return &op.ListPush{Key: []byte(key), Elements: slices.Repeat([][]byte{bytes.Repeat([]byte("j"), jobBytes)}, jobs)}
}

func TestJobMayExceedTheLimitWithPages(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		o := coord.DefaultOptions()
		o.WorkingBytesMax = 100_000
		c := coord.New(n.Router(), o)
		defer c.Close()
		defer clustertest.AwaitIdle(t, n) // Close would interrupt the clean-up.
		run := func(ops ...op.Op) error {
			_, err := c.Transact(t.Context(), nil, func(tx coord.Doer) (err error) {
				for _, o := range ops {
					err = errors.Join(err, tx.Do(t.Context(), []op.Op{o})[0].Err)
				}
				return err
			})
			return err
		}
		for _, key := range []string{"first", "second"} { // The first must release the overdraft.
			if err := run(pushJobs(key, 30, 10_000), &op.ListRange{Key: []byte(key), Stop: -1}); err != nil {
				t.Fatalf("three times the limit in pages: %v", err)
			}
		}
		large := clustertest.Set("string", strings.Repeat("x", 110_000))
		for name, ops := range map[string][]op.Op{
			"six times the limit in pages": {pushJobs("list", 60, 10_000)},
			"a string above the limit":     {pushJobs("list", 20, 10_000), large},
		} {
			err := run(ops...)
			if err == nil || !strings.Contains(err.Error(), "transaction-bytes-max") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// Workers that all want to move a backlog take turns, instead of each doing the work and conflicting.
func TestJobsWithManyPagesTakeTurns(t *testing.T) {
	onLargeStore(t, false, func(t *testing.T, n *node.Node, _ *coord.Coordinator) {
		o := coord.DefaultOptions()
		o.Shipper = n.Shipper()
		c := coord.New(n.Router(), o)
		defer c.Close()
		defer clustertest.AwaitIdle(t, n) // Close would interrupt the clean-up.
		key := []byte("ready")
		var completed atomic.Int32
		job := func(ctx context.Context, tx coord.Doer) error {
			out := tx.Do(ctx, []op.Op{&op.Length{Key: key, Type: op.TypeList}})[0]
			if out.Err != nil || out.Found {
				return out.Err
			}
			for range 10 { // The job outgrows the leader before its end.
				if err := tx.Do(ctx, []op.Op{pushJobs("ready", 300, 3000)})[0].Err; err != nil {
					return err
				}
			}
			completed.Add(1)
			return nil
		}
		var workers sync.WaitGroup
		for range 3 {
			workers.Go(func() {
				_, err := c.Run(t.Context(), &coord.Job{Keys: [][]byte{key}, Run: func(tx coord.Doer) error { return job(t.Context(), tx) }})
				if err != nil {
					t.Error(err)
				}
			})
		}
		workers.Wait()
		if completed.Load() != 1 {
			t.Errorf("the work was done %d times", completed.Load())
		}
	})
}

func TestJobWaitsForTheMemoryOfItsWrites(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		c := coord.New(n.Router(), coord.DefaultOptions())
		defer c.Close()
		defer clustertest.AwaitIdle(t, n) // Close would interrupt the clean-up.
		pool := memory.NewPool(memory.PoolConfig{Bytes: 64 << 10, AccountBytes: 64 << 20, Timeout: 10 * time.Millisecond})
		ctx := router.WithMeter(t.Context(), &router.Meter{Account: pool.NewAccount()})
		for _, o := range []op.Op{pushJobs("list", 30, 10_000), clustertest.Set("string", strings.Repeat("x", 300_000))} {
			run := func() error {
				_, err := c.Transact(ctx, nil, func(tx coord.Doer) error { return tx.Do(ctx, []op.Op{o})[0].Err })
				return err
			}
			other := pool.NewAccount()
			if !other.Try(memory.Reply, 1<<20) {
				t.Fatal("the pool is still in use")
			}
			err := run()
			if !errors.Is(err, memory.ErrExhausted) || !errors.Is(err, router.ErrTryAgain) {
				t.Errorf("%T without free memory: %v", o, err)
			}
			other.Close()
			err = run()
			if err != nil || pool.Stats().UsedBytes != 0 {
				t.Errorf("%T with free memory: %v, and the pool is left with %+v", o, err, pool.Stats())
			}
		}
	})
}
