package fsm

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// withOneOfEach returns a partition with a key, a lock and a sequence named "a", and a deleted key.
func withOneOfEach(t *testing.T) *replica {
	r := newReplica(t, op.Position{}, op.Position{})
	r.rules = op.Newest
	name := []byte("a")
	r.do(RequestBatch{set("a", "1"), set("gone", "1"), &op.Delete{Key: []byte("gone")}})
	r.one(&op.Import{Name: op.Name{Space: op.SpaceSeq, Key: name}, Type: op.TypeString, Value: []byte("7"), Rev: 1})
	r.one(&op.LockAcquire{Name: name, Owner: name, TTLMilli: 1000})
	return r
}

// lose removes the record "a" of a space without changing the counters.
func (r *replica) lose(space op.Space) {
	b := r.store.NewBatch()
	b.Delete(storage.AppendCurrent(nil, op.Name{Space: space, Key: []byte("a")}))
	r.must(b.Commit())
}

// uncheckedSnapshot returns the stream that release 1.2.0 would send.
func (r *replica) uncheckedSnapshot() *bytes.Buffer {
	var stream bytes.Buffer
	s, out := r.State(), newStreamWriter(&stream)
	s.Version = op.V3
	snap := r.store.Snapshot()
	defer snap.Close()
	out.header(snapshotMagic, &s)
	r.must(writePairs(out, snap, r.id, &s, func(int) error { return nil }))
	out.bytes(nil)
	r.must(out.end())
	return &stream
}

func (r *replica) export(o op.Op) error {
	snap := r.store.Snapshot()
	defer snap.Close()
	r.now++
	_, err := r.Read(snap, r.now, o)
	return err
}

// No copy is made of a replica that has lost a record.
func TestCopiesCompareCounts(t *testing.T) {
	copies := map[string]func(t *testing.T, r *replica) error{
		"sent snapshot": func(t *testing.T, r *replica) error {
			var stream bytes.Buffer
			_, err := r.Snapshot(&stream)
			if restored := newReplica(t, op.Position{}, op.Position{}).Restore(&stream); (restored == nil) != (err == nil) {
				t.Errorf("sending returned %v, and restoring %v", err, restored)
			}
			return err
		},
		"spooled snapshot": func(_ *testing.T, r *replica) error {
			_, err := CheckSnapshot(r.uncheckedSnapshot())
			return err
		},
		"ingested snapshot": func(t *testing.T, r *replica) error {
			receiver := newReplica(t, op.Position{}, op.Position{})
			err := receiver.Ingest(r.uncheckedSnapshot(), io.Discard)
			if left := storetest.Pairs(t, receiver.store, storage.KindCurrent); err != nil && len(left) > 0 {
				t.Errorf("%d records of the refused snapshot are left", len(left))
			}
			return err
		},
		"full backup": func(_ *testing.T, r *replica) error { return r.export(&op.Export{Space: op.SpaceKey}) },
		"incremental backup": func(_ *testing.T, r *replica) error {
			return r.export(&op.ExportVersions{Space: op.SpaceKey, Since: r.now})
		},
	}
	for _, c := range countedSpaces {
		t.Run(c.noun, func(t *testing.T) {
			r := withOneOfEach(t)
			for name, run := range copies {
				if err := run(t, r); err != nil {
					t.Errorf("%s of the intact replica: %v", name, err)
				}
			}
			r.lose(c.space)
			for name, run := range copies {
				if err := run(t, r); !errors.Is(err, ErrMiscounted) || !strings.Contains(err.Error(), "found 0 "+c.noun+" instead of 1") {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}

// An operator who accepts the loss splits the partition, which counts its records again.
func TestSplitAcceptsLostRecords(t *testing.T) {
	r := withOneOfEach(t)
	r.lose(op.SpaceSeq)
	r.split(2, op.Position{Slot: op.Slots - 1})
	r.snapshot()
	r.completeCounts()
	r.snapshot()
	r.must(r.export(&op.Export{Space: op.SpaceKey}))
}
