package router_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// framed is a network whose responses must fit into a frame, as over TCP.
type framed struct{ raftgroup.Network }

func (f framed) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	answer, err := f.Network.Call(ctx, addr, request)
	if len(answer) > 16<<20 {
		return nil, errors.New("the response does not fit a frame")
	}
	return answer, err
}

// overFrames runs fn with two nodes and one partition.
func overFrames(t *testing.T, fn func(t *testing.T, c *clustertest.Cluster, leader int)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 2, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Network, cfg.Store.MemTableBytes = framed{cfg.Network}, 0 }
		defer c.Close()
		c.OpenAll()
		leader := c.AwaitLeader(1)
		fn(t, c, leader)
	})
}

// Any node can read large values, many per call or from many callers that share messages.
func TestLargeReadsThroughAnotherNode(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	overFrames(t, func(t *testing.T, c *clustertest.Cluster, leader int) {
		var reads []op.Op
		for i := range 8 {
			key := fmt.Sprint("k", i)
			c.Do(leader, &op.Set{Key: []byte(key), Value: make([]byte, largeBytes)})
			reads = append(reads, clustertest.Get(key))
		}
		r := c.Nodes[1-leader].Router()
		now, err := r.Now(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range []op.Timestamp{mvcc.Latest, now} {
			var running sync.WaitGroup
			for _, ops := range append([][]op.Op{reads}, slices.Collect(slices.Chunk(reads, 1))...) {
				running.Go(func() {
					for i, out := range r.ReadAt(t.Context(), at, ops, true) {
						if out.Err != nil || len(out.Value) != largeBytes {
							t.Errorf("%d reads at %d, the one at %d: %d bytes, %v", len(ops), at, i, len(out.Value), out.Err)
						}
					}
				})
			}
			running.Wait()
		}
		ops := slices.Concat([]op.Op{clustertest.Set("x", "1")}, reads, []op.Op{clustertest.Set("x", "2"), clustertest.Get("x")})
		out := r.Do(t.Context(), ops)
		for i := range out {
			if out[i].Err != nil || i > 0 && i <= len(reads) && len(out[i].Value) != largeBytes {
				t.Errorf("between writes, %d: %d bytes, %v", i, len(out[i].Value), out[i].Err)
			}
		}
		if rev := out[len(out)-1].Rev; rev != 2 {
			t.Errorf("x was written %d times", rev)
		}
	})
}

// A history that is too large for a response is reported as such, and can be read in parts.
func TestLargeHistoryThroughAnotherNode(t *testing.T) {
	longtest.SkipIfShort(t)
	overFrames(t, func(t *testing.T, c *clustertest.Cluster, leader int) {
		for range 6 {
			c.Do(leader, &op.Set{Key: []byte("k"), Value: make([]byte, largeBytes)})
		}
		for limit, want := range map[uint32]op.Status{100: op.TooLarge, 3: op.OK} {
			out := c.Nodes[1-leader].Router().Do(t.Context(), []op.Op{&op.History{Key: []byte("k"), Limit: limit}})[0]
			if out.Err != nil || out.Status != want || want == op.OK && len(out.Items) != int(limit) {
				t.Errorf("%d versions: %d, status %d, %v", limit, len(out.Items), out.Status, out.Err)
			}
		}
	})
}
