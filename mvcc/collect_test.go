package mvcc_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// TestCollectionAgainstModel runs random writes, intents and GC with pages of all sizes. Reads at
// or above the safe point must match a model that keeps everything, also between pages. In the end
// only the necessary versions remain.
func TestCollectionAgainstModel(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := newRun(t, seed)
			r.model.collected = true
			removed := 0
			for step := range 120 {
				r.step()
				if step%10 == 9 {
					removed += r.collect(max(r.safe, r.now-op.Timestamp(r.r.IntN(40))), r.r.IntN(2000), 1+r.r.IntN(20))
					r.compare()
				}
			}
			for _, x := range r.model.names {
				if x.intent != nil {
					r.now++
					r.resolve(x)
				}
			}
			removed += r.collect(r.now-op.Timestamp(r.r.IntN(20)), 1<<20, 1<<20)
			r.compare()
			r.checkMinimal()
			if removed < 30 {
				t.Errorf("%d versions were collected", removed)
			}
		})
	}
}

// collect raises the safe point and collects all garbage, in pages that start where FindGarbage
// reports.
func (r *run) collect(safe op.Timestamp, bytes, rows int) (removed int) {
	r.safe = safe
	find := mvcc.GarbageLimits{Versions: 1 + r.r.IntN(4), Span: r.r.IntN(8), Rows: rows}
	for from := new(op.Position); from != nil; {
		snap := r.store.Snapshot()
		g, err := mvcc.FindGarbage(snap, op.SpaceKey, *from, nil, op.Position{}, safe, find)
		snap.Close()
		if err != nil {
			r.t.Fatal(err)
		}
		for part := &g.From; g.Versions > 0 && part != nil; {
			var done mvcc.Collected
			err := r.batch(func(w mvcc.Writer) (err error) {
				done, err = w.Collect(op.SpaceKey, *part, nil, g.To, safe, mvcc.CollectLimits{Bytes: bytes, Rows: rows})
				return err
			})
			if err != nil {
				r.t.Fatal(err)
			}
			removed += done.Versions
			part = done.Next
			r.compare()
		}
		from = g.Next
	}
	for _, x := range r.model.names { // a fully collected name restarts its revisions
		if last := x.last(); x.intent == nil && last.Deleted && last.TS <= safe {
			x.versions = nil
		}
	}
	return removed
}

// checkMinimal checks that the store has only the versions that reads at or above the safe point
// can select.
func (r *run) checkMinimal() {
	r.noChunkIsLeft()
	snap := r.store.Snapshot()
	defer snap.Close()
	left := map[string]int{}
	for _, p := range storetest.Pairs(r.t, r.store, storage.KindHistory) {
		n, _, err := storage.ParseHistory(p.Key)
		if err != nil {
			r.t.Fatal(err)
		}
		left[storetest.Name(n)]++
	}
	for _, x := range r.model.names {
		if x.name.Space == op.SpaceIdem {
			continue
		}
		if ts, err := mvcc.CurrentTimestamp(snap, x.name); err != nil || ts != x.last().TS {
			r.t.Errorf("%s has a current version at %d, want %d, %v", storetest.Name(x.name), ts, x.last().TS, err)
		}
		want := 0
		for i, v := range x.versions[:max(len(x.versions)-1, 0)] {
			next := x.versions[i+1].TS
			if next > r.safe && (v.TS > r.safe || live(v, r.safe) || x.last().Deleted) {
				want++
			}
		}
		if got := left[storetest.Name(x.name)]; got != want {
			r.t.Errorf("%s has %d old versions, %d are needed at %d: %+v", storetest.Name(x.name), got, want, r.safe, x.versions)
		}
	}
}

// Pages stay bounded and make progress on a name with many versions above and below the safe point.
func TestCollectHotName(t *testing.T) {
	r := newRun(t, 1)
	r.model.collected = true
	put := func(key string) {
		r.now++
		err := r.batch(func(w mvcc.Writer) error {
			var work mvcc.Working
			work.Reset(w.Batch, r.now)
			_, err := work.Put(op.Key([]byte(key)), mvcc.Record{Type: op.TypeString, Value: []byte("v")})
			return errors.Join(err, work.Flush(w))
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 1000 {
		put("{x}hot")
	}
	put("{x}next")
	safe := r.now - 300
	put("{x}next")
	pages := 0
	for from := new(op.Position); from != nil; pages++ {
		err := r.batch(func(w mvcc.Writer) error {
			done, err := w.Collect(op.SpaceKey, *from, nil, op.Position{}, safe, mvcc.CollectLimits{Bytes: 20_000, Rows: 100})
			from = done.Next
			if done.Versions > 200 {
				t.Errorf("a page of %d", done.Versions)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	text := storetest.Dump(t, r.store)
	if got := strings.Count(text, "{x}hot older"); got != 299 {
		t.Errorf("%d old versions are left", got)
	}
	if pages < 4 || pages > 30 {
		t.Errorf("%d pages", pages)
	}
	snap := r.store.Snapshot()
	defer snap.Close()
	g, err := mvcc.FindGarbage(snap, op.SpaceKey, op.Position{}, nil, op.Position{}, safe, mvcc.GarbageLimits{Versions: 1, Rows: 1 << 20})
	if err != nil || g.Versions != 0 || g.Rows > 100 {
		t.Errorf("after it: %+v, %v", g, err)
	}
	if g, err = mvcc.FindGarbage(snap, op.SpaceKey, op.Position{}, nil, op.Position{}, r.now, mvcc.GarbageLimits{Versions: 1, Rows: 1 << 20}); err != nil || g.Versions == 0 || g.Rows > 2*256 {
		t.Errorf("later: %+v, %v", g, err)
	}
}

// hasGarbage has four old versions of a and two of b. All have the same size.
func hasGarbage(t *testing.T) *fixture {
	f := newFixture(t)
	for at := range op.Timestamp(5) {
		f.write(at+1, "{k}a="+large)
		if at < 3 {
			f.write(at+1, "{k}b="+large)
		}
	}
	return f
}

func TestCollectLimits(t *testing.T) {
	version := 2 * (len(storage.AppendHistory(nil, key("{k}a"), 1)) + mvcc.RowBytes) // with its chunk
	for limits, want := range map[mvcc.CollectLimits]string{
		{Bytes: 0, Rows: 9}:             "1 {k}a",
		{Bytes: 3*version - 1, Rows: 9}: "2 {k}a",
		{Bytes: 3 * version, Rows: 9}:   "3 {k}a",
		{Bytes: 9 * version, Rows: 4}:   "4 {k}b",
		{Bytes: 9 * version, Rows: 5}:   "6",
	} {
		f := hasGarbage(t)
		size := len(storage.AppendHistory(nil, key("{k}a"), 1)) + len(f.memory[string(storage.AppendHistory(nil, key("{k}a"), 1))]) + len(large)
		done, err := f.writer().Collect(op.SpaceKey, everywhere, nil, everywhere, 9, limits)
		f.check(err)
		got := fmt.Sprint(done.Versions)
		if done.Next != nil {
			got += " " + string(done.Next.Name)
		}
		f.equal(fmt.Sprintf("%+v", limits), got, want)
		f.equal("freed bytes", done.Bytes/int64(size), fmt.Sprint(done.Versions))
	}
	// The batch must also have room for the name's current record and index entry.
	w := hasGarbage(t).writer()
	w.Fits = func(bytes int) bool { return bytes <= version }
	if _, err := w.Collect(op.SpaceKey, everywhere, nil, everywhere, 9, mvcc.CollectLimits{Rows: 9}); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("with room for one version only: %v", err)
	}
}

func TestFindGarbageLimits(t *testing.T) {
	f := hasGarbage(t)
	for limits, want := range map[mvcc.GarbageLimits]string{
		{Versions: 5, Span: 4, Rows: 5}: "6 of 6",
		{Versions: 4, Span: 4, Rows: 5}: "4 of 5 {k}b",
		{Versions: 5, Span: 3, Rows: 5}: "4 of 5 {k}b",
		{Versions: 5, Span: 4, Rows: 4}: "4 of 5 {k}b",
	} {
		f.equal(fmt.Sprintf("%+v", limits), f.read(func(r mvcc.Reader, c *collector) error {
			g, err := mvcc.FindGarbage(r.(mvcc.UnfiledReader), op.SpaceKey, everywhere, nil, everywhere, 9, limits)
			c.add(g.Versions, " of ", g.Rows)
			if g.Next != nil {
				c.add(string(g.Next.Name))
			}
			return err
		}), want)
	}
}

// The newest version at or below the safe point is garbage only if it is dead. A name with an intent
// has none.
func TestFindGarbageKeepsVisibleVersions(t *testing.T) {
	f := newFixture(t).write(1, "a=1 b=1/2 c=1 d=1").write(5, "c=2 d=2").write(6, "a=2 b=2").intent(7, "d")
	for name, want := range map[string]int{"a": 0, "b": 1, "c": 1, "d": 0} {
		slot := key(name).Slot()
		limits := mvcc.GarbageLimits{Versions: 9, Span: 9, Rows: 9}
		g, err := mvcc.FindGarbage(f.memory, op.SpaceKey, op.Position{Slot: slot}, nil, op.Position{Slot: slot + 1}, 5, limits)
		if err != nil || g.Versions != want {
			t.Errorf("%s has %d versions of garbage, want %d (%v)", name, g.Versions, want, err)
		}
	}
}

// A page can end and resume between the records of one key.
func TestCollectResumesWithinKey(t *testing.T) {
	f, lock := newFixture(t), []byte("l")
	for at := range op.Timestamp(2) {
		var w mvcc.Working
		w.Reset(f.memory, at+1)
		for _, owner := range []string{"x", "y", "z"} {
			_, err := w.Put(op.Holder(lock, []byte(owner)), mvcc.Record{Type: op.TypeString})
			f.check(err)
		}
		f.check(w.Flush(f.writer()))
	}
	from := op.Position{Slot: op.Slot(lock), Name: lock}
	g, err := mvcc.FindGarbage(f.memory, op.SpaceHold, from, []byte("y"), everywhere, 9, mvcc.GarbageLimits{Versions: 9, Span: 9, Rows: 1})
	f.equal("found", fmt.Sprintf("%s %s %v", g.FromSub, g.NextSub, err), "y z <nil>")
	done, err := f.writer().Collect(op.SpaceHold, from, []byte("y"), everywhere, 9, mvcc.CollectLimits{Rows: 1})
	f.equal("collected", fmt.Sprintf("%d %s %v", done.Versions, done.NextSub, err), "1 z <nil>")
}
