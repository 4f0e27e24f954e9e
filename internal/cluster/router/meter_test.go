package router_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// A metered request runs in steps. Each operation runs once, and its result is charged twice: as
// itself and as a part of the reply.
func TestMeteredRequest(t *testing.T) {
	const valueBytes, rounds = 8 << 10, 600 // The operations need three batches.
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		clustertest.Do(t, n, clustertest.Set("large", strings.Repeat("v", valueBytes)))
		run := func(counter string, accountBytes int64, stopBytes int) (out []op.Outcome, held int) {
			var ops []op.Op
			for range rounds {
				ops = append(ops, &op.Incr{Key: []byte(counter), Delta: 1}, clustertest.Get("large"))
			}
			account := memory.NewPool(memory.PoolConfig{Bytes: accountBytes, AccountBytes: accountBytes, Timeout: time.Second}).NewAccount()
			defer account.Close()
			out = n.Router().Do(router.WithMeter(t.Context(), &router.Meter{Account: account, StopBytes: stopBytes}), ops)
			return out, account.Held(memory.Reply)
		}

		// Writes are not repeated, even if their results exceed the account.
		for counter, accountBytes := range map[string]int64{"fits": 1 << 30, "exceeds": 1 << 20} {
			out, held := run(counter, accountBytes, 0)
			size := 0
			for i := range out {
				size += out[i].DataBytes()
				if out[i].Err != nil || i%2 == 0 && out[i].Int != int64(i/2+1) || i%2 == 1 && len(out[i].Value) != valueBytes {
					t.Fatalf("%s: operation %d returned %d, %d bytes and %v", counter, i, out[i].Int, len(out[i].Value), out[i].Err)
				}
			}
			if held != 2*size {
				t.Errorf("%s: %d bytes are held for results of %d bytes", counter, held, size)
			}
		}

		out, _ := run("stopped", 1<<30, 1<<20)
		for i := range out {
			if deferred := out[i].Err == router.ErrDeferred; deferred != (i >= router.BatchOpsMax) {
				t.Fatalf("with StopBytes, operation %d ended with %v", i, out[i].Err)
			}
		}
		if got := clustertest.Do(t, n, clustertest.Get("stopped"))[0].Value; string(got) != "256" {
			t.Errorf("the counter is %s after one batch, want 256", got)
		}
	})
}

// Reads whose results do not fit wait for memory and run again, or fail if they can never fit.
func TestMeteredReadWaitsForMemory(t *testing.T) {
	const poolBytes = 1 << 20
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		pool := memory.NewPool(memory.PoolConfig{Bytes: poolBytes, AccountBytes: poolBytes, Timeout: time.Minute})
		reader, full, overdrawn := pool.NewAccount(), pool.NewAccount(), pool.NewAccount()
		defer reader.Close()
		ctx := router.WithMeter(t.Context(), &router.Meter{Account: reader})
		full.Set(memory.Reply, poolBytes)
		if !overdrawn.Try(memory.Reply, poolBytes) {
			t.Fatal("cannot take the overdraft")
		}
		clustertest.Do(t, n, clustertest.Set("k", strings.Repeat("a", poolBytes/8)))
		time.AfterFunc(time.Second, func() {
			n.Router().Do(t.Context(), []op.Op{clustertest.Set("k", strings.Repeat("b", poolBytes/4))})
			full.Close()
			overdrawn.Close()
		})
		get := clustertest.Get("k")
		out := n.Router().Do(ctx, []op.Op{get})[0]
		if out.Err != nil || len(out.Value) != poolBytes/4 || reader.Held(memory.Reply) != 2*out.DataBytes() {
			t.Errorf("read %d bytes and holds %d: %v", len(out.Value), reader.Held(memory.Reply), out.Err)
		}
		for _, out := range n.Router().Do(ctx, []op.Op{get, get, get}) {
			if !errors.Is(out.Err, router.ErrTooLarge) || out.Value != nil {
				t.Errorf("a read beyond the account returned %d bytes and %v", len(out.Value), out.Err)
			}
		}
	})
}
