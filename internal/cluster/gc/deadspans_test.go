package gc_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

func TestSpansAreLearnedAfterABulkDeletion(t *testing.T) {
	const batches, batchKeys = 8, 600
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		each := func(pause time.Duration, write func(key string) op.Op) {
			for b := range batches {
				var writes []op.Op
				for i := range batchKeys {
					writes = append(writes, write(fmt.Sprintf("k%d%03d", b, i)))
				}
				time.Sleep(pause)
				clustertest.Do(t, n, writes...)
			}
		}
		each(0, func(key string) op.Op { return clustertest.Set(key, "v") })
		time.Sleep(time.Second) // The scans of the node's start end, such as the build of its change index.
		before := n.Store().RowsScanned()
		each(110*time.Millisecond, func(key string) op.Op { return &op.Delete{Key: []byte(key)} })
		if rows := n.Store().RowsScanned() - before; rows >= batchKeys {
			t.Errorf("the node has scanned %d rows during the deletion", rows)
		}
		time.Sleep(time.Second)
		before = n.Store().RowsScanned()
		clustertest.Do(t, n, &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 1})
		if rows := n.Store().RowsScanned() - before; rows >= batchKeys {
			t.Errorf("the first listing after the deletion has scanned %d rows", rows)
		}
	})
}
