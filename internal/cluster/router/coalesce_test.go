package router_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/disktest"
	"kahuna/internal/base/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

const largeBytes = 3 << 20

// onRoomyNode runs test on a node with one partition and room for the largest values.
func onRoomyNode(t *testing.T, version op.ClusterVersion, test func(t *testing.T, n *node.Node)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 1)
		cfg.MemtableBytes = 0 // The store's default.
		cfg.VersionsBehind, cfg.ManualFinalize = int(op.Newest-version), version < op.Newest
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		test(t, n)
	})
}

func largeHash(key, field string, value []byte) *op.HashSet {
	return &op.HashSet{Key: []byte(key), Fields: []op.Field{{Name: []byte(field), Value: value}}, MaxBytes: 4 << 20}
}

// A pipeline of small updates to a large value rewrites it a few times, not once per update. A
// hash is one value only at cluster version 1.
func TestManyChangesOfOneLargeValue(t *testing.T) {
	longtest.Mark(t)
	onRoomyNode(t, op.V1, func(t *testing.T, n *node.Node) {
		clustertest.Do(t, n, largeHash("h", "large", make([]byte, largeBytes)))
		const changes = 200
		var ops []op.Op
		for i := range changes {
			ops = append(ops, largeHash("h", fmt.Sprint(i), nil), &op.HashIncr{Key: []byte("h"), Field: []byte("n"), Delta: 1, MaxBytes: 4 << 20})
		}
		ops = append(ops, clustertest.Get("h"), &op.AppendTo{Key: []byte("h"), Value: []byte("x"), MaxBytes: 4 << 20}, &op.HashDelete{Key: []byte("h"), Fields: [][]byte{[]byte("0")}})
		out := clustertest.Do(t, n, ops...)
		for i := range changes {
			if set, sum := out[2*i], out[2*i+1]; set.Int != 1 || sum.Int != int64(i+1) {
				t.Fatalf("change %d: %+v, %+v", i, set.Result, sum.Result)
			}
		}
		rest := out[2*changes:]
		if rest[0].Status != op.WrongType || rest[1].Status != op.WrongType || rest[2].Int != 1 {
			t.Errorf("%+v", rest)
		}
		res := clustertest.Do(t, n, &op.HashGet{Key: []byte("h")}, &op.Version{Name: op.Key([]byte("h"))})
		if res[0].Int != changes+1 { // large, n, and all others but one.
			t.Errorf("%d fields", res[0].Int)
		}
		if rev := res[1].Rev; rev > changes/10 {
			t.Errorf("it was written %d times", rev)
		}
	})
}

// Operations that did not fit into an entry are not all resent each time, because those in a log at
// the deadline end as uncertain.
func TestManyLargeValues(t *testing.T) {
	longtest.Mark(t)
	onRoomyNode(t, op.Newest, func(t *testing.T, n *node.Node) {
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
