package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// preload ingests a stream and returns the remainder for Restore.
func (r *replica) preload(stream []byte) []byte {
	r.t.Helper()
	var rest bytes.Buffer
	if err := r.Ingest(bytes.NewReader(stream), &rest); err != nil {
		r.t.Fatal(err)
	}
	return rest.Bytes()
}

// A new replica stays uninitialised until Restore, also after a broken stream and across restarts.
func TestIngest(t *testing.T) {
	storetest.AllowLargeBatches(t)
	a, b := full(t, 21), newReplica(t, op.Position{}, loadEnd)
	other := full(t, 23).snapshot()
	var nothing bytes.Buffer
	if err := b.Ingest(bytes.NewReader(other[:len(other)-1]), &nothing); !errors.Is(err, ErrSnapshot) || nothing.Len() > 0 {
		t.Fatalf("a stream that is cut left %d bytes, %v", nothing.Len(), err)
	}
	if b.Initialized() || len(storetest.Pairs(t, b.store, storage.KindCurrent, storage.KindName, storage.KindExpiry)) > 0 {
		t.Fatalf("it is to have no keys and no state: %+v", b.State())
	}
	b.preload(other) // the process exits before Restore
	b.restart()
	rest := b.preload(a.snapshot())
	if b.Initialized() || len(rest) > 200 {
		t.Fatalf("%d bytes are left, and the state is %+v", len(rest), b.State())
	}
	for range 2 {
		b.restart()
		if err := b.Restore(bytes.NewReader(rest)); err != nil {
			t.Fatal(err)
		}
		compareStores(t, "preloaded", b, a)
	}
}

func TestIngestFallsBackToSpool(t *testing.T) {
	storetest.AllowLargeBatches(t)
	stream := full(t, 21).snapshot()
	for name, r := range map[string]*replica{"has a state": old(t), "claims less": newReplica(t, op.Position{Slot: 1}, loadEnd)} {
		before := storetest.Pairs(t, r.store)
		if rest := r.preload(stream); !bytes.Equal(rest, stream) {
			t.Errorf("a replica that %s left %d of %d bytes", name, len(rest), len(stream))
		}
		if d := storetest.Difference(before, storetest.Pairs(t, r.store)); d != "" {
			t.Errorf("a replica that %s changed the store: %s", name, d)
		}
	}
}

// With long keys, deletions reach the byte limit of a batch before the key limit.
func TestClearLongKeys(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	for i := range r.store.MaxBatchBytes() / 8000 {
		r.one(set(fmt.Sprintf("%08000d", i), "v"))
	}
	if err := errors.Join(Destroy(r.store, 1), clearTombstone(r.store, 1)); err != nil {
		t.Fatal(err)
	}
	if left := storetest.Pairs(t, r.store, storage.KindCurrent, storage.KindName); len(left) > 0 {
		t.Errorf("%d keys are left", len(left))
	}
}
