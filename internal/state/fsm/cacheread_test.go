package fsm

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A pipeline is acknowledged before its intents are resolved. A read from the cache during the
// resolution must not return one of the pipeline's earlier versions.
func TestCachedReadDuringResolutionOfAPipeline(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(set("k", "0"))
	n, id, commit := op.Key([]byte("k")), r.now+1, r.now+10
	var writes []op.PipelinedWrite
	for i, value := range []string{"1", "2", "3"} {
		writes = append(writes, op.PipelinedWrite{Write: op.Write{Type: op.TypeString, Value: []byte(value)}, Behind: uint32(2 - i)})
	}
	read := func() (served int) {
		get := []op.Op{&op.Get{Key: n.Key}}
		latest, _, _ := r.ReadCached(get)
		snapshot, _ := r.ReadCachedAt(commit, get)
		for _, res := range append(latest, snapshot...) {
			served++
			if string(res.Value) != "3" {
				t.Errorf("a read after the commit returned %q, want 3", res.Value)
			}
		}
		return served
	}
	b := r.store.NewBatch()
	defer b.Discard()
	w := mvcc.Writer{Batch: &entryBatch{Batch: b, cache: r.cache, flushes: new(mvcc.Flushes)}, Version: op.V3,
		Notify: func(mvcc.Change) { read() }}
	if err := w.PutPipelinedIntent(id+1, id, n, op.Write{Name: n, Value: op.EncodePipelinedWrites(writes)}); err != nil {
		t.Fatal(err)
	}
	if found, err := w.Resolve(n, id, true, commit); err != nil || !found {
		t.Fatalf("Resolve returned %v, %v", found, err)
	}
	if served := read(); served != 2 {
		t.Errorf("the cache served %d of 2 reads after the resolution", served)
	}
}
