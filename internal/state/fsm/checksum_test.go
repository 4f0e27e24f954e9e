package fsm

import (
	"bytes"
	"errors"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// checksumSnapshot applies a Checksum and returns its snapshot.
func (r *replica) checksumSnapshot() (cs *ChecksumSnapshot) {
	r.OnChecksum = func(taken *ChecksumSnapshot) { cs = taken }
	r.one(&op.Checksum{})
	r.t.Cleanup(cs.Close)
	return cs
}

func TestDigestCoversTheDataAtItsEntry(t *testing.T) {
	var digests []Digest
	for _, value := range []string{"same", "same", "else"} {
		r := replicaAt(t, op.V2)
		r.do(RequestBatch{set("b", "first"), set("c", value)})
		cs := r.checksumSnapshot()
		r.one(set("b", string(rune('0'+len(digests)))))
		paced := 0
		d, err := cs.Digest(func(bytes int) error {
			paced += bytes
			return nil
		})
		if err != nil || paced < len("bfirstcsame") || !cs.Current() {
			t.Errorf("the digest read %d bytes and returned %v; current: %v", paced, err, cs.Current())
		}
		digests = append(digests, d)

		stop := errors.New("stop")
		if _, err := cs.Digest(func(int) error { return stop }); !errors.Is(err, stop) {
			t.Errorf("a stopped digest returned %v", err)
		}
		cs.Index++
		if _, err := cs.Digest(func(int) error { return nil }); err == nil {
			t.Error("a snapshot of another index has a digest")
		}
		r.InvalidateReads()
		if cs.Current() {
			t.Error("the snapshot is current after an invalidation")
		}
	}
	if digests[0] != digests[1] || digests[0] == digests[2] {
		t.Errorf("the digests are %x", digests)
	}
}

// A rebuilt replica drops the index entries of records that it had lost, but not those of its neighbour.
func TestRebuildClearsOrphanedIndexEntries(t *testing.T) {
	expiring := func(key string) *op.Set {
		return &op.Set{Key: []byte(key), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 60_000}}
	}
	left, right := pair(t, at("foo"))
	left.one(expiring("b"))
	right.one(expiring("foo"))
	good, want := left.snapshot(), storetest.Pairs(t, left.store, storage.KindExpiry, storage.KindName)
	left.do(RequestBatch{expiring("bar"), expiring("c")})
	b := left.store.NewBatch()
	defer b.Discard()
	b.Delete(storage.AppendCurrent(nil, op.Key([]byte("bar"))))
	b.Delete(storage.AppendCurrent(nil, op.Key([]byte("c"))))
	left.must(b.Commit())

	left.InvalidateReads()
	left.must(left.Discard())
	left.open(left.ID())
	if left.Initialized() {
		t.Error("a discarded replica is initialised")
	}
	left.must(left.Restore(bytes.NewReader(good)))
	if d := storetest.Difference(want, storetest.Pairs(t, left.store, storage.KindExpiry, storage.KindName)); d != "" {
		t.Errorf("the indexes differ: %s", d)
	}
}
