package mvcc_test

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

func TestChanges(t *testing.T) {
	f := exported(t).intent(20, "{k}d")
	slot := key("{k}").Slot()
	names := &op.ScannedRange{Space: op.SpaceKey, From: op.Position{Slot: slot}, To: op.Position{Slot: slot + 1}}
	changes := func(w mvcc.Window, stop func(op.Name) bool, lowerTo op.Timestamp) string {
		return f.read(func(r mvcc.Reader, c *collector) error {
			w := w
			return mvcc.Changes(r, names, &w, stop, func(v mvcc.Version) error {
				c.add(fmt.Sprintf("%s@%d:%d", v.Name.Key[3:], v.TS, v.ValueBytes()))
				w.UpTo = min(w.UpTo, lowerTo)
				return nil
			})
		})
	}
	f.equal("all", changes(mvcc.Window{UpTo: 20}, never, 20), "a@1:1 a@3:0 a@5:2000 a@9:1 b@1:1 b@4:0 c@1:1 d@9:1")
	f.equal("a window", changes(mvcc.Window{Since: 1, UpTo: 4}, never, 20), "a@3:0 b@4:0")
	f.equal("a lowered end", changes(mvcc.Window{Since: 1, UpTo: 9}, never, 4), "a@3:0 b@4:0")
	f.equal("stopped", changes(mvcc.Window{UpTo: 1}, func(n op.Name) bool { return n.Equal(key("{k}b")) }, 20), "a@1:1")
	f.equal("an intent", changes(mvcc.Window{Since: 15, UpTo: 21}, never, 21), "intent on {k}d")
	for prefix, want := range map[string]string{"{k}": "intent on {k}d", "{k}a": ""} {
		f.equal("intents of "+prefix, f.read(func(r mvcc.Reader, _ *collector) error {
			return mvcc.CheckIntents(r, op.SpaceKey, everywhere, everywhere, []byte(prefix), 21)
		}), want)
	}
}

func TestVersionAtAndReplacedAt(t *testing.T) {
	f := exported(t)
	for ts, want := range map[op.Timestamp]string{1: "1@1#1 3", 2: "3", 3: "lost@3#2 5", 5: "2000B@5#3 9", 9: "4@9#4 0", 10: "0"} {
		f.equal(fmt.Sprint("at ", ts), f.read(func(r mvcc.Reader, c *collector) error {
			v, found, err := mvcc.VersionAt(r, key("{k}a"), ts, nil)
			if found {
				err = v.Fetch(r)
				c.add(text(v.Record, v.Lost()))
			}
			if err != nil {
				return err
			}
			next, err := mvcc.ReplacedAt(r, key("{k}a"), ts)
			c.add(next)
			return err
		}), want)
	}
}

// Pages of any size visit each old version once.
func TestHistoryMeter(t *testing.T) {
	f := exported(t).write(10, "{k}e=1").write(11, "{k}e=2")
	f.memory.Delete(storage.AppendCurrent(nil, key("{k}b"))) // as while a replica is cleared
	wantBytes := len(large)
	for k, v := range f.memory {
		if storage.Kind(k[0]) == storage.KindHistory {
			wantBytes += len(k) + len(v)
		}
	}
	for limit := 1; limit <= 7; limit++ {
		var meter mvcc.HistoryMeter
		var replaced []op.Timestamp
		bytes, pages := 0, 0
		for more := true; more; pages++ {
			var err error
			more, err = meter.Next(f.memory, limit, func(at op.Timestamp, size int64) {
				replaced = append(replaced, at)
				bytes += int(size)
			})
			f.check(err)
		}
		slices.Sort(replaced)
		f.equal("times, bytes and pages", fmt.Sprint(replaced, bytes, pages), fmt.Sprint("[0 2 3 5 9 11] ", wantBytes, (6+limit-1)/limit))
	}
}

func TestIndexBuilder(t *testing.T) {
	f, s := exported(t), storetest.Open(t, disktest.Dir(t))
	b := s.NewBatch()
	defer b.Discard()
	for k, v := range f.memory {
		b.Set([]byte(k), v)
	}
	f.check(b.Commit())
	s.ChangeIndex().Start(0)
	var builder mvcc.IndexBuilder
	pages := 0
	for more := true; more; pages++ {
		var err error
		more, err = builder.Next(s, 3)
		f.check(err)
	}
	var got []string
	lo, hi := storage.ChangeBounds(op.SpaceKey, 0, 100)
	snap := s.Snapshot()
	defer snap.Close()
	f.check(snap.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		return true, storage.ParseChanges(key, value, func(ts op.Timestamp, name []byte) { got = append(got, fmt.Sprintf("%s@%d", name, ts)) })
	}))
	slices.Sort(got)
	f.equal("pages and versions", fmt.Sprint(pages, got), "4 [{k}a@1 {k}a@3 {k}a@5 {k}a@9 {k}b@1 {k}b@4 {k}c@1 {k}d@9 {}a@1 {}a@2]")

	// The key {k}c counts although it has expired.
	for at, want := range map[op.Timestamp]string{1: "[0 -1]", 2: "[0 0]", 3: "[0 0]", 4: "[1 0]", 8: "[1 0]", 9: "[0 0]"} {
		var added []int64
		for _, prefix := range []string{"{k}", "{}"} {
			n, err := mvcc.KeysAddedSince(snap, at, func(key []byte) bool { return op.Selects([]byte(prefix), key) })
			f.check(err)
			added = append(added, n)
		}
		f.equal(fmt.Sprint("keys added since ", at), fmt.Sprint(added), want)
	}
}

// The cache may be ahead of the reader, which then lacks the chunks of a cached record.
func TestVersionAtTakesOnlyWholeCachedRecords(t *testing.T) {
	f := newFixture(t).write(5, "small=1 large="+large)
	for name, want := range map[string]string{"small": "true <nil>", "large": "false <nil>"} {
		_, found, err := mvcc.VersionAt(memory{}, key(name), 5, f.current(name))
		f.equal(name, fmt.Sprint(found, err), want)
	}
}
