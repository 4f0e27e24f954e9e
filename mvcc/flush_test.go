package mvcc_test

import (
	"bytes"
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// flushAt50 hides the keys of database 0.
var flushAt50 = mvcc.Flushes{{At: 50, Databases: 1}}

// flushed returns keys in every state around flushAt50. They share a slot, so scans are in name order.
func flushed(t *testing.T) *fixture {
	f := newFixture(t).write(10, "{s}a=1 {s}b=1").write(20, "{s}a=2 {s}b=").write(60, "{s}c=1")
	return f.intent(40, "{s}d").intent(70, "{s}e")
}

func TestHiddenAt(t *testing.T) {
	f := newFixture(t)
	all := mvcc.Flushes{{At: 50, Databases: 1}, {At: 60, Databases: op.AllDatabases}}
	f.equal("before both flushes", all.HiddenAt(key("a"), 49), "50")
	f.equal("at the first flush", all.HiddenAt(key("a"), 50), "60")
	f.equal("after both", all.HiddenAt(key("a"), 61), "0")
	f.equal("another database", all.HiddenAt(op.Key(op.DB(1).Qualify([]byte("a"))), 49), "60")
	f.equal("a lock", all.HiddenAt(op.Lock([]byte("a")), 49), "0")
}

func TestFlushMarksOnlyHiddenVersions(t *testing.T) {
	f := flushed(t)
	hidden := storage.AppendCurrent(nil, key("{s}a"))
	for k, value := range f.memory {
		marked := flushAt50.WithFlushTime([]byte(k), value)
		if bytes.Equal(marked, value) == (k == string(hidden)) {
			t.Errorf("row %q changed from %x to %x", k, value, marked)
		}
		if again := (mvcc.Flushes{{At: 55, Databases: 1}}).WithFlushTime([]byte(k), marked); !bytes.Equal(again, marked) {
			t.Errorf("a second flush changed row %q from %x to %x", k, marked, again)
		}
	}
}

func TestFlushActsLikeAnExpiry(t *testing.T) {
	f := newFixture(t).write(10, "a=1/90")
	r := flushAt50.Reader(f.memory)
	for at, want := range map[op.Timestamp]string{49: "true 90 [a=1@10#1]", 50: "false 50 [hidden]", mvcc.Latest: "false 50 [hidden]"} {
		v, c := mvcc.NewAt(r, at), collector{}
		seen, rec, err := v.Seen(key("a"))
		f.check(err)
		v.OnHidden(func(op.Name) bool {
			c.add("hidden")
			return true
		})
		f.check(v.Scan(op.SpaceKey, everywhere, everywhere, c.record))
		f.equal(fmt.Sprint("at ", at), fmt.Sprint(seen.Live, rec.ExpireAt, c.items), want)
	}
}

func TestFindHidden(t *testing.T) {
	f := flushed(t)
	lo, hi := storage.Bounds(storage.KindCurrent, op.SpaceKey, everywhere, everywhere)
	for end, want := range map[string]string{"none": "{s}a@20 {s}d@0", "{s}d": "{s}a@20"} {
		f.equal("before "+end, f.read(func(r mvcc.Reader, c *collector) error {
			return flushAt50.FindHidden(r, lo, hi, key(end).Equal, func(n op.Name, ts op.Timestamp) { c.add(string(n.Key), "@", ts) })
		}), want)
	}
}

// Deleting a hidden key changes nothing for a transaction that has found it absent.
func TestDeletionOfAHiddenKey(t *testing.T) {
	for _, flushes := range []mvcc.Flushes{flushAt50, nil} {
		f, want := newFixture(t).write(10, "a=123"), fmt.Sprint(flushes != nil)
		var w mvcc.Working
		w.Reset(flushes.Reader(f.memory), 60)
		f.change(&w, "a=")
		var change mvcc.Change
		to := f.writer()
		to.Notify = func(c mvcc.Change) { change = c }
		f.check(w.Flush(to))
		f.equal("was flushed", change.WasFlushed, want)
		f.equal("freed bytes", change.WasBytes, "3")
		same, err := mvcc.Unchanged(f.memory, op.ReadVersion{Name: key("a"), TS: 10}, 1)
		f.check(err)
		f.equal("unchanged", same, want)
	}
}

func TestExportListsAFlushAsADeletion(t *testing.T) {
	f := newFixture(t).write(10, "a=1").write(20, "a=2")
	for _, c := range []struct {
		since, below op.Timestamp
		limit        int
		want         string
	}{
		{0, 0, 9, "deleted@50#2 2@20#2 1@10#1"},
		{0, 0, 1, "deleted@50#2"},
		{0, 0, 2, "deleted@50#2 2@20#2"},
		{20, 0, 9, "deleted@50#2"},
		{50, 0, 9, ""},
		{0, 50, 9, "2@20#2 1@10#1"},
		{0, 21, 9, "2@20#2 1@10#1"},
	} {
		o := &op.ExportVersions{Space: op.SpaceKey, Since: c.since, Below: c.below}
		if c.below > 0 {
			o.After = key("a")
		}
		f.equal(fmt.Sprintf("%+v", c), f.read(func(r mvcc.Reader, got *collector) error {
			return mvcc.NewAt(flushAt50.Reader(r), 50).ExportVersions(o, never, func(_ op.Name, rec mvcc.Record, lost bool) (bool, error) {
				got.add(text(rec, lost))
				return len(got.items) < c.limit, nil
			})
		}), c.want)
	}
}
