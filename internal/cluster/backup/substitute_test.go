package backup_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"testing"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

func pagedHash(key string) op.Op {
	o := &op.HashSet{Key: []byte(key)}
	for i := range 500 {
		o.Fields = append(o.Fields, op.Field{Name: fmt.Append(nil, i), Value: bytes.Repeat([]byte("v"), 300)})
	}
	return o
}

// A collection never replaces a lost NOREV value, because its pages belong to another time.
func TestCollectionsDoNotReplaceLostValues(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		norev := func(key string) op.Op { return &op.Set{Key: []byte(key), Value: []byte("lost"), NoRev: true} }
		del := func(key string) op.Op { return &op.Delete{Key: []byte(key)} }
		do(t, old, pagedHash("before"), set("string", "earlier"), norev("during"))
		stream, err := saver(old).Open(t.Context(), "test", 0)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		do(t, old, del("during"), pagedHash("during"))
		var file []byte
		for part := []byte(nil); err == nil; file = append(file, part...) {
			part, err = stream.Next(t.Context())
		}
		if err != io.EOF || stream.Commit(t.Context(), "") != nil || os.WriteFile(dir+"/1", file, 0o600) != nil {
			t.Fatal(err)
		}
		do(t, old, norev("before"), norev("after"), norev("string"))
		at := clustertest.Now(t, old)
		do(t, old, del("before"), del("after"), del("string"), pagedHash("after"))
		save(t, old, dir+"/2", stream.ID())

		n := fresh(1)
		if done, err := restore(t, n, backup.LoadOptions{}, dir+"/1"); err != nil || done.Keys != 2 {
			t.Errorf("the full backup has %+v, %v; want only before and string", done, err)
		}
		n = fresh(1)
		if done, err := restore(t, n, backup.LoadOptions{At: at}, dir+"/1", dir+"/2"); err != nil || done.Keys != 2 || done.Inexact != 3 {
			t.Errorf("the chain has %+v, %v; want only during and string", done, err)
		}
		if out := do(t, n, clustertest.Get("string"), &op.GetRaw{Key: []byte("during"), Values: true}); string(out[0].Value) != "earlier" || len(out[1].Value) == 0 {
			t.Errorf("the string is %q, and the hash has %d bytes", out[0].Value, len(out[1].Value))
		}
	})
}

// A sequence that was deleted by accident and then used again must not be restored to its new start.
func TestRestoreToBeforeASequenceWasReset(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		name := []byte("orders")
		do(t, old, &op.SeqNext{Name: name, Count: 500})
		first := save(t, old, dir+"/1", 0)
		at := clustertest.Now(t, old)
		do(t, old, &op.SeqDelete{Name: name}, &op.SeqNext{Name: name, Count: 2})
		save(t, old, dir+"/2", first.ID)
		for _, skip := range []uint64{0, 1000} {
			n := fresh(1)
			done, err := restore(t, n, backup.LoadOptions{At: at, SequenceSkip: skip}, dir+"/1", dir+"/2")
			if got := do(t, n, &op.SeqNext{Name: name, Count: 1})[0].Int; err != nil || !done.Reset || got != int64(501+skip) {
				t.Errorf("skip %d: the next value is %d after %+v, %v", skip, got, done, err)
			}
		}
	})
}

// Recovery produces such a file if the range of a lease has no survivor.
func TestNamesOfAMissingLeaseAreReleased(t *testing.T) {
	path := t.TempDir() + "/backup"
	e, err := archive.NewEncoder(archive.Header{ID: 10}, "")
	if err != nil {
		t.Fatal(err)
	}
	const present, missing = op.LeaseID(1), op.LeaseID(2)
	add := func(r op.Row) {
		r.Type, r.Rev = op.TypeString, 1
		e.Rows(op.AppendRow(nil, &r), 1)
	}
	for _, id := range []op.LeaseID{present, missing} {
		name := id.Name().Key
		holds := []op.Hold{{Owner: name, Token: 5, Granted: 5, Lease: id}}
		add(op.Row{Name: op.Key(name), Value: name, Lease: id})
		add(op.Row{Name: op.Lock(name), Value: op.AppendLock(nil, &op.LockState{Permits: 1, Holds: holds})})
	}
	add(op.Row{Name: present.Name(), Value: op.AppendLease(nil, &op.LeaseState{TTLMilli: 60_000, Renewed: 5})})
	e.End()
	if err := os.WriteFile(path, e.Take(), 0o600); err != nil {
		t.Fatal(err)
	}
	clustertest.RunNode(t, 2, func(t *testing.T, n *node.Node) {
		done, err := restore(t, n, backup.LoadOptions{}, path)
		done.Ahead = 0 // The header of the file has no wall clock.
		if want := (backup.Restored{Keys: 1, Locks: 1, Released: 2}); err != nil || done != want {
			t.Errorf("restored %+v, %v; want %+v", done, err, want)
		}
		if out := do(t, n, clustertest.Get("1"), &op.LockInfo{Name: []byte("1")}); !out[0].Found || !out[1].Found {
			t.Error("the names of the present lease were released")
		}
	})
}
