package coord_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

func del(key string) op.Op { return &op.Delete{Key: []byte(key)} }

func setFor(key string, milli int64) op.Op {
	return &op.Set{Key: []byte(key), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: milli}}
}

// paths returns a function for each way to commit operations as one transaction.
func (w *world) paths() map[string]func(ops ...op.Op) {
	return map[string]func(ops ...op.Op){
		"atomic": func(ops ...op.Op) {
			if _, _, err := w.c.Atomic(context.Background(), ops, nil); err != nil {
				w.t.Fatal(err)
			}
		},
		"script": func(ops ...op.Op) { w.commit(ops...) },
		"begin": func(ops ...op.Op) {
			x := w.begin(w.c, coord.BeginOptions{})
			x.do(ops...)
			x.mustCommit()
		},
	}
}

// A key that one transaction creates and deletes has used revision 1.
func TestRevisionOfTemporaryKey(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		for path, commit := range w.paths() {
			for _, tag := range w.keys[:2] { // in the primary partition, and in another
				k := "{" + tag + "}" + path
				commit(set(w.keys[0], "1"), set(k, "1"), del(k))
				if rev := w.must(set(k, "2"))[0].Rev; rev != 2 {
					w.t.Errorf("%s: the next value has revision %d, want 2", k, rev)
				}
				if items := w.must(&op.History{Key: []byte(k), Limit: 9})[0].Items; len(items) != 2 || !items[1].Deleted {
					w.t.Errorf("%s: the history is %+v, want a value and a deletion", k, items)
				}
			}
		}
		_, err := w.c.Transact(context.Background(), nil, func(tx coord.Doer) error {
			err := tx.Do(context.Background(), []op.Op{setFor("short", 1)})[0].Err
			time.Sleep(10 * time.Millisecond) // the value expires before the commit
			return err
		})
		if rev := w.must(set("short", "2"))[0].Rev; err != nil || rev != 2 {
			w.t.Errorf("after a value that expired before its commit: revision %d, %v", rev, err)
		}
	})
}

// Entries of version 1 are applied by the old rule.
func TestRevisionsAtVersion1(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 4)
		cfg.VersionsBehind, cfg.ManualFinalize = int(op.Newest-op.V1), true
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		w := newWorld(t, n)
		defer w.other.Close()
		defer w.c.Close()
		w.paths()["atomic"](set("k", "1"), del("k"))
		if rev := w.must(set("k", "2"))[0].Rev; rev != 1 {
			t.Errorf("revision %d, want 1", rev)
		}
	})
}

// TTL expiry of a key that had expired before the snapshot is no conflict, and does not change the
// revision that the transaction has returned.
func TestExpiredBeforeSnapshot(t *testing.T) {
	eachMode(t, func(w *world, o coord.BeginOptions) {
		for _, wait := range []time.Duration{0, 3 * time.Second} {
			read, written := "{"+w.keys[0]+"}read", "{"+w.keys[0]+"}written"
			w.must(setFor(read, 1), setFor(written, 1), setFor("scanned", 1))
			time.Sleep(2 * time.Millisecond)
			x := w.begin(w.c, o)
			x.do(get(read), &op.Scan{Space: op.SpaceKey, Prefix: []byte("scanned"), Limit: 10, MaxBytes: 1000})
			out, err := x.try(set(written, "new"))
			if err != nil {
				w.t.Fatal(err)
			}
			time.Sleep(wait)
			x.mustCommit()
			if got := w.must(get(written))[0]; text(got) != "new" || got.Rev != out[0].Rev {
				w.t.Errorf("revision %d was returned, but %q has revision %d", out[0].Rev, text(got), got.Rev)
			}

			w.must(setFor(read, 1), setFor(written, 1))
			time.Sleep(2 * time.Millisecond)
			commit := w.begun(get(read), set(written, "in one entry"))
			time.Sleep(wait)
			if err := commit(); err != nil {
				w.t.Errorf("one entry after %v: %v", wait, err)
			}
		}
	})
}

// Any other change of an expired key, or of a key written with it, still conflicts.
func TestExpiredAndChanged(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		scan := &op.Scan{Space: op.SpaceKey, Prefix: []byte(a), Limit: 10, MaxBytes: 1000}
		for _, use := range []op.Op{get(a), scan, set(a, "mine")} {
			for _, change := range [][]op.Op{{set(a, "1")}, {set(a, "1"), del(a)}, {set(b, "1")}} {
				w.must(setFor(a, 1))
				time.Sleep(2 * time.Millisecond)
				commit := w.begun(use, set(b, "mine"))
				w.must(change...)
				if err := commit(); !errors.Is(err, coord.ErrConflict) {
					w.t.Errorf("%T, then %d changes of %s: %v", use, len(change), change[0].Target().Key, err)
				}
				time.Sleep(10 * time.Millisecond)
			}
		}
	})
}
