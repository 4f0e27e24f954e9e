package backup_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"

	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

func TestPagedCollectionsAreRestored(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(partitions int) *node.Node) {
		fill := func(key string, from, to int) op.Op {
			o := &op.HashSet{Key: []byte(key)}
			for i := from; i < to; i++ {
				o.Fields = append(o.Fields, op.Field{Name: fmt.Append(nil, i), Value: bytes.Repeat([]byte{byte(from)}, i%7*100)})
			}
			return o
		}
		full, incremental := filepath.Join(dir, "full"), filepath.Join(dir, "incremental")
		do(t, old, fill("changed", 0, 500), fill("recreated", 0, 500), fill("same", 0, 500))
		base := save(t, old, full, 0)
		if base.Names != 3 {
			t.Errorf("the backup reports %d names, want 3", base.Names)
		}
		do(t, old, fill("changed", 490, 520), &op.Delete{Key: []byte("recreated")}, fill("recreated", 1, 200))
		save(t, old, incremental, base.ID)
		restored := fresh(2)
		load(t, restored, full, incremental)
		for _, key := range []string{"changed", "recreated", "same"} {
			// The restored head is older than its pages, and both are below the safe point.
			ops := []op.Op{&op.History{Key: []byte(key), Limit: 1}, fill(key, 100, 600), &op.GetRaw{Key: []byte(key), Values: true}}
			want, got := do(t, old, ops...), do(t, restored, ops...)
			if !bytes.Equal(got[0].Items[0].Value, want[0].Items[0].Value) || !bytes.Equal(got[2].Value, want[2].Value) || len(got[2].Value) == 0 {
				t.Errorf("the restored hash %s differs", key)
			}
		}
	})
}
