package mvcc_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// exported has keys with the hash tag k, which scans return in name order, and one in another slot.
func exported(t *testing.T) *fixture {
	return newFixture(t).
		write(1, "{}a=1 {k}a=1 {k}b=1 {k}c=1/4").write(2, "{}a=").
		write(3, "{k}a=2/norev").write(4, "{k}b=").write(5, "{k}a="+large).write(9, "{k}a=4 {k}d=1")
}

func TestExport(t *testing.T) {
	export := func(f *fixture, at, since op.Timestamp, after op.Name, stop func(op.Name) bool) string {
		return f.read(func(r mvcc.Reader, c *collector) error {
			slot := key("{k}").Slot()
			return mvcc.NewAt(r, at).Export(op.SpaceKey, op.Position{Slot: slot}, op.Position{Slot: slot + 1}, after, since, stop, c.record)
		})
	}
	f := exported(t)
	f.equal("full", export(f, 2, 0, op.Name{}, never), "{k}a=1@1#1 {k}b=1@1#1 {k}c=1@1#1")
	f.equal("full, without the dead", export(f, 8, 0, op.Name{}, never), "{k}a=2000B@5#3")
	f.equal("incremental", export(f, 8, 3, op.Name{}, never), "{k}a=2000B@5#3 {k}b=deleted@4#2")
	f.equal("incremental, at a version", export(f, 8, 4, op.Name{}, never), "{k}a=2000B@5#3")
	f.equal("resumed", export(f, 2, 0, key("{k}a"), never), "{k}b=1@1#1 {k}c=1@1#1")
	f.equal("stopped", export(f, 2, 0, op.Name{}, func(n op.Name) bool { return n.Equal(key("{k}b")) }), "{k}a=1@1#1")

	f = newFixture(t).write(2, "{k}a=1/norev/lease {k}b=1/norev {k}c=1/norev/lease {k}d=1/norev/list").
		write(5, "{k}a=2 {k}b=2/list {k}c= {k}d=2/list")
	f.equal("lost values", export(f, 3, 1, op.Name{}, never), "{k}a=2/lease@5#2 {k}b=deleted@5#2 {k}c=deleted@5#2 {k}d=2@5#2")
}

func TestExportVersions(t *testing.T) {
	f, slot := exported(t), key("{k}").Slot()
	for _, c := range []struct {
		at, since, below op.Timestamp
		after, stop      string
		limit            int
		want             string
	}{
		{at: 8, want: "a=2000B@5#3 a=lost@3#2 a=1@1#1 b=deleted@4#2 b=1@1#1 c=1@1#1"},
		{at: 8, since: 1, want: "a=2000B@5#3 a=lost@3#2 b=deleted@4#2"},
		{at: 3, since: 1, want: "a=4@9#4 a=lost@3#2"},
		{at: 4, since: 3, want: "b=deleted@4#2"},
		{at: 8, limit: 1, want: "a=2000B@5#3"},
		{at: 8, limit: 2, want: "a=2000B@5#3 a=lost@3#2"},
		{at: 8, after: "{k}b", below: 4, want: "b=1@1#1 c=1@1#1"},
		{at: 8, after: "{k}a", below: 3, stop: "{k}b", want: "a=1@1#1"},
	} {
		o := &op.ExportVersions{Below: c.below}
		o.Space, o.From.Slot, o.To.Slot, o.Since = op.SpaceKey, slot, slot+1, c.since
		if c.after != "" {
			o.After = key(c.after)
		}
		f.equal(fmt.Sprintf("%+v", c), f.read(func(r mvcc.Reader, got *collector) error {
			stop := func(n op.Name) bool { return string(n.Key) == c.stop }
			return mvcc.NewAt(r, c.at).ExportVersions(o, stop, func(n op.Name, rec mvcc.Record, lost bool) (bool, error) {
				got.add(string(n.Key[3:]), "=", text(rec, lost))
				return len(got.items) != c.limit, nil
			})
		}), c.want)
	}
}

func TestImportNeverLowersRevision(t *testing.T) {
	for _, c := range []struct {
		name string
		rec  mvcc.Record
		want string
	}{
		{"k", mvcc.Record{Rev: 7}, "@9#7"},
		{"k", mvcc.Record{Rev: 2}, "@9#2"},
		{"k", mvcc.Record{Rev: 1}, "@9#3"},
		{"k", mvcc.Record{Rev: 7, Deleted: true}, "deleted@9#7"},
		{"new", mvcc.Record{Rev: 7}, "@9#7"},
		{"new", mvcc.Record{Rev: 7, Deleted: true}, "@0#0"},
	} {
		f := newFixture(t).write(1, "k=1").write(2, "k=2")
		var w mvcc.Working
		w.Reset(f.memory, 9)
		c.rec.Type = op.TypeString
		f.check(w.Import(key(c.name), c.rec))
		f.check(w.Flush(f.writer()))
		got, err := mvcc.Current(f.memory, key(c.name), 0)
		f.check(err)
		f.equal(fmt.Sprint(c), text(got, false), c.want)
	}
}

// scanCounter counts the scans that start on a reader.
type scanCounter struct {
	mvcc.Reader
	scans int
}

func (c *scanCounter) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	c.scans++
	return c.Reader.Scan(lo, hi, reverse, keysOnly, fn)
}

func (c *scanCounter) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	c.scans++
	return c.Reader.WalkLive(lo, hi, at, fn)
}

// The bits of a key's number say at which times it was written, so the export passes keys with and without a history.
func TestExportVersionsSharesItsScans(t *testing.T) {
	const tags, keys, since = 10, 320, 2
	f, want := newFixture(t), map[string]bool{}
	for ts := op.Timestamp(1); ts <= 5; ts++ {
		var writes []string
		for i := range keys {
			if name := fmt.Sprintf("{%d}%d", i/32, i); i>>(ts-1)&1 == 1 {
				writes = append(writes, name+"=v")
				if ts > since {
					want[fmt.Sprint(name, "@", ts)] = true
				}
			}
		}
		f.write(ts, strings.Join(writes, " "))
	}
	f.read(func(r mvcc.Reader, _ *collector) error {
		counter, got := &scanCounter{Reader: r}, map[string]bool{}
		o := &op.ExportVersions{Space: op.SpaceKey, Since: since}
		err := mvcc.NewAt(counter, 9).ExportVersions(o, never, func(n op.Name, rec mvcc.Record, _ bool) (bool, error) {
			got[fmt.Sprint(string(n.Key), "@", rec.TS)] = true
			return true, nil
		})
		if err != nil {
			return err
		}
		if !maps.Equal(got, want) || counter.scans > tags+1 {
			t.Errorf("%d scans have exported %d versions, want %d", counter.scans, len(got), len(want))
		}
		return nil
	})
}
