package coord_test

import (
	"bytes"
	"testing"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// The list has 14 MB in elements of one length, and the connection may hold 12 MiB.
func TestReadsAreChargedForTheirResults(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		co := withOversized(c.Nodes[0])
		defer co.Close()
		const elements = 28
		key := []byte("l")
		element := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 500_000) }
		for i := range elements {
			if err := firstError(c.Do(0, &op.ListPush{Key: key, Elements: [][]byte{element(i)}})); err != nil {
				t.Fatal(err)
			}
		}
		pool := memory.NewPool(memory.PoolConfig{Bytes: 1 << 20, AccountBytes: 12 << 20, Timeout: time.Second})
		ctx := router.WithMeter(t.Context(), &router.Meter{Account: pool.NewAccount()})
		do := func(o op.Op) op.Outcome { return c.Nodes[0].Router().Do(ctx, []op.Op{o})[0] }

		for _, r := range []*op.ListRange{{Key: key, Stop: -1}, {Key: key, Start: 1, Stop: -2}} {
			if out := do(r); out.Err != nil || out.Status != op.ReadLimit {
				t.Errorf("range from %d: status %d, %v", r.Start, out.Status, out.Err)
			}
		}
		if out := do(&op.ListFind{Key: key, Element: element(elements - 1), Rank: 1}); !bytes.HasSuffix(out.Value, []byte("27")) {
			t.Errorf("search: %q, status %d, %v", out.Value, out.Status, out.Err)
		}
		if out := do(&op.ListRemove{Key: key, Element: element(elements - 1), Count: 1}); out.Err != nil || out.Int != 1 {
			t.Errorf("removal: %d, status %d, %v", out.Int, out.Status, out.Err)
		}
	})
}
