package mvcc_test

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// flushedBatch is a Batch on which a flush is pending.
type flushedBatch struct {
	memory
	flushes mvcc.Flushes
}

func (b flushedBatch) Get(key []byte) ([]byte, bool, error) {
	return b.flushes.Reader(b.memory).Get(key)
}

// The first version of a key is written at 10, and the second at 20.
func TestVersionRecordsHowThePreviousOneEnded(t *testing.T) {
	n := key("k")
	put := func(w *mvcc.Working) error {
		_, err := w.Put(n, mvcc.Record{Type: op.TypeString, Value: []byte("v")})
		return err
	}
	remove := func(w *mvcc.Working) error {
		_, err := w.Delete(n)
		return err
	}
	release := func(w *mvcc.Working) error { return mvcc.DeleteForLease(w, n) }
	for i, c := range []struct {
		rules               op.ClusterVersion
		expireAt, flushedAt op.Timestamp
		second              func(*mvcc.Working) error
		want                string // the entries of the feed, as revision and event
		header              string // of the second version's record
	}{
		{op.V4, 0, 0, put, "2:set", "01000100000000000000140276"},
		{op.V4, 21, 0, put, "2:set", ""},
		{op.V4, 20, 0, put, "1:expiry 2:set", "0100410000000000000014020376"},
		{op.V4, 0, 15, put, "1:delete 2:set", ""},
		{op.V4, 0, 25, put, "2:set", ""},
		{op.V4, 14, 15, put, "1:expiry 2:set", ""},
		{op.V4, 16, 15, put, "1:delete 2:set", ""},
		{op.V4, 21, 0, remove, "2:delete", "01014100000000000000140202"},
		{op.V4, 20, 0, remove, "2:expiry", ""},
		{op.V4, 0, 15, remove, "2:delete", ""},
		{op.V4, 0, 0, release, "2:lease", "01014100000000000000140204"},
		{op.V3, 20, 0, put, "2:set", "01000100000000000000140276"},
		{op.V3, 20, 0, remove, "2:", "010101000000000000001402"},
		{op.V3, 0, 0, release, "2:", "010101000000000000001402"},
	} {
		f := newFixtureAt(t, c.rules)
		var w mvcc.Working
		w.SetVersion(c.rules)
		w.Reset(f.memory, 10)
		_, err := w.Put(n, mvcc.Record{Type: op.TypeString, ExpireAt: c.expireAt})
		f.check(err)
		f.check(w.Flush(f.writer()))
		batch := flushedBatch{memory: f.memory}
		if c.flushedAt != 0 {
			batch.flushes = mvcc.Flushes{{At: c.flushedAt, Databases: op.AllDatabases}}
		}
		w.Reset(batch, 20)
		f.check(c.second(&w))
		f.check(w.Flush(f.writer()))
		if raw := fmt.Sprintf("%x", f.memory[string(storage.AppendCurrent(nil, n))]); c.header != "" && raw != c.header {
			t.Errorf("case %d: the record is %s, want %s", i, raw, c.header)
		}

		// The cause stays with the version when it moves to the history.
		w.Reset(f.memory, 30)
		f.check(put(&w))
		f.check(w.Flush(f.writer()))
		v, _, err := mvcc.VersionAt(f.memory, n, 20, nil)
		f.check(err)
		got := fmt.Sprintf("%d:%s", v.Rev, v.Event())
		if d, ok := v.ImpliedDeletion(); ok && d.Deleted && d.TS == v.TS {
			got = fmt.Sprintf("%d:%s %s", d.Rev, d.Event(), got)
		}
		if got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}
