package router_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

const largeBytes = 3 << 20

// onRoomyNode runs test on a node with one partition and room for the largest values.
func onRoomyNode(t *testing.T, test func(t *testing.T, n *node.Node)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 1)
		cfg.Store.MemTableBytes = 0 // The store's default.
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		test(t, n)
	})
}

func largeHash(key, field string, value []byte) *op.HashSet {
	return &op.HashSet{Key: []byte(key), Fields: []op.Field{{Name: []byte(field), Value: value}}, MaxBytes: 4 << 20}
}

// A pipeline of small updates to a large value rewrites it a few times, not once per update.
func TestManyChangesOfOneLargeValue(t *testing.T) {
	longtest.SkipIfShort(t)
	onRoomyNode(t, func(t *testing.T, n *node.Node) {
		key := []byte("k")
		clustertest.Do(t, n, &op.Set{Key: key, Value: make([]byte, largeBytes)})
		const changes = 400
		var ops []op.Op
		for range changes {
			ops = append(ops, &op.AppendTo{Key: key, Value: []byte("x"), MaxBytes: 4 << 20})
		}
		ops = append(ops, largeHash("k", "field", nil), &op.AppendTo{Key: key, Value: []byte("y"), MaxBytes: 4 << 20})
		out := clustertest.Do(t, n, ops...)
		for i := range changes {
			if out[i].Int != int64(largeBytes+i+1) {
				t.Fatalf("change %d: %+v", i, out[i].Result)
			}
		}
		if rest := out[changes:]; rest[0].Status != op.WrongType || rest[1].Int != largeBytes+changes+1 {
			t.Errorf("%+v", rest)
		}
		if rev := clustertest.Do(t, n, &op.Version{Name: op.Key(key)})[0].Rev; rev > changes/20 {
			t.Errorf("it was written %d times", rev)
		}
	})
}

// Operations that did not fit into an entry are not all resent each time, because those in a log at
// the deadline end as uncertain.
func TestManyLargeValues(t *testing.T) {
	longtest.SkipIfShort(t)
	onRoomyNode(t, func(t *testing.T, n *node.Node) {
		const values = 12
		var ops []op.Op
		for i := range values {
			key := fmt.Sprint("h", i)
			clustertest.Do(t, n, largeHash(key, "large", make([]byte, largeBytes)))
			ops = append(ops, largeHash(key, "f", nil))
		}
		before := n.Stats().OpsWritten
		clustertest.Do(t, n, ops...)
		if sent := n.Stats().OpsWritten - before; sent > 4*values {
			t.Errorf("%d operations were sent %d times", values, sent)
		}
	})
}
