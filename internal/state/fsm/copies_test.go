package fsm

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// copyHistory is a listHistory on stores that have copies in name order. It adds expiry, FLUSHALL, crashes, and periods
// under a release that does not know the copies.
type copyHistory struct {
	*listHistory

	expired, flushes, crashes, fromCopies int
}

func newCopyHistory(t *testing.T, seed uint64) *copyHistory {
	h := &copyHistory{listHistory: newHistory(t, seed)}
	h.parts[0].rules = op.Newest
	h.must(h.other.Copies().Start())
	finishPass(t, h.other)
	return h
}

func (h *copyHistory) store() *storage.Store { return h.parts[0].store }

func (h *copyHistory) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func finishPass(t *testing.T, s *storage.Store) {
	t.Helper()
	for s.Copies().InPass() {
		if err := s.Copies().Step(); err != nil {
			t.Fatal(err)
		}
	}
}

// checkpoint makes the log unnecessary.
func (h *copyHistory) checkpoint() {
	h.parts[0].checkpoint()
	h.log = nil
}

func (h *copyHistory) step() {
	key, parts := h.name(), len(h.parts)
	switch n := h.r.IntN(200); {
	case n < 12:
		h.on(h.owner(key), &op.Set{Key: key, Value: []byte("expires"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 + h.r.Int64N(3)}})
	case n < 24:
		h.expire()
	case n < 44:
		h.checkpoint()
	case n < 45:
		h.flushAll()
	case n < 49:
		h.crash()
	case n < 70:
		h.tendCopies()
	default:
		h.listHistory.step()
	}
	if len(h.parts) > parts {
		h.parts[parts].rules = op.Newest
		h.checkpoint()
	}
}

// expire lets a millisecond pass, and deletes one of the keys that have expired.
func (h *copyHistory) expire() {
	h.now = h.now.Add(1)
	for _, row := range storetest.Pairs(h.t, h.store(), storage.KindExpiry) {
		due, name, err := storage.ParseExpiry(row.Key)
		h.must(err)
		if due < h.now.Add(-1) {
			seen := h.parts[h.owner(name.Key)].readAsOf(due-1, &op.Version{Name: name})
			if h.on(h.owner(name.Key), &op.DeleteExpired{Name: name, TS: seen.TS}).Done {
				h.expired++
				return
			}
		}
	}
}

func (h *copyHistory) flushAll() {
	for len(h.open) > 0 {
		h.resolve()
	}
	for i, p := range h.parts {
		s := p.State()
		h.on(i, &op.BeginFlush{From: s.From, To: s.To, Databases: 1})
	}
	h.compare()
	for _, p := range h.parts {
		p.now = h.now
		p.finishFlushes()
		h.now = p.now
	}
	h.checkpoint()
	h.flushes++
}

// crash continues on a copy of the files, which lacks the write buffer, and applies the log again.
func (h *copyHistory) crash() {
	dir := copyOpenStore(h.t, h.parts[0].dir)
	h.must(h.store().Close())
	h.reopen(dir)
	for _, e := range h.log {
		_, err := h.parts[e.part].Apply([]LogEntry{e.LogEntry})
		h.must(err)
	}
	h.crashes++
}

func (h *copyHistory) reopen(dir string) {
	store := storetest.Open(h.t, dir)
	for _, p := range h.parts {
		p.store, p.dir = store, dir
		p.open(p.ID())
	}
}

// tendCopies does the collector's part.
func (h *copyHistory) tendCopies() {
	switch copies := h.store().Copies(); {
	case h.r.IntN(30) == 0:
		h.must(copies.Stop())
	case copies.InPass() && h.r.IntN(10) > 0:
		h.must(copies.Step())
	default:
		h.must(copies.Start())
	}
}

// copyOpenStore copies the files of an open store between two changes of its background work.
func copyOpenStore(t *testing.T, from string) (to string) {
	listing := func() (text string) {
		entries, _ := os.ReadDir(from)
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				text += fmt.Sprintln(e.Name(), info.Size(), info.ModTime())
			}
		}
		return text
	}
	for {
		before := listing()
		to = filepath.Join(disktest.Dir(t), "store")
		if err := os.CopyFS(to, os.DirFS(from)); err == nil && listing() == before {
			return to
		}
	}
}

func (h *copyHistory) compare() {
	h.t.Helper()
	for _, s := range []*storage.Store{h.store(), h.other} {
		_, before := s.Copies().Reads()
		for _, p := range h.parts {
			state := p.State()
			o := &op.Scan{Space: op.SpaceKey, From: state.From, To: state.To, ByName: true, Limit: uint32(1 + h.r.IntN(400)), Values: true}
			if h.r.IntN(2) == 0 {
				o.Start = h.name()
			}
			at := max(h.safe, h.now-op.Timestamp(h.r.IntN(2)*h.r.IntN(60)))
			if d := listingDiff(s, &state, at, o); d != "" {
				h.t.Fatalf("%+v at %d in state %d: %s", o, at, s.Copies().State(), d)
			}
		}
		_, after := s.Copies().Reads()
		h.fromCopies += int(after - before)
	}
	if h.store().Copies().State() == storage.CopiesComplete {
		h.checkpoint()
		names, copies := storetest.Pairs(h.t, h.store(), storage.KindName), storetest.Pairs(h.t, h.store(), storage.KindCopy)
		expectEqual(h.t, "the number of copies", len(copies), len(names))
	}
}

// listingDiff describes how a scan that may read copies differs from one by point reads. Neither uses the cache.
func listingDiff(s *storage.Store, state *State, at op.Timestamp, o *op.Scan) string {
	snap := s.Snapshot()
	defer snap.Close()
	listing := snap.Listing()
	defer listing.Done()
	want, wantErr := outcome(Read(state.Flushes.Pending.Reader(snap), at, o))
	got, gotErr := outcome(Read(state.Flushes.Pending.Reader(listing), at, o))
	if gotErr != nil || wantErr != nil || !bytes.Equal(op.AppendResult(nil, &got), op.AppendResult(nil, &want)) {
		return fmt.Sprintf("got %+v, %v\nwant %+v, %v", got, gotErr, want, wantErr)
	}
	return ""
}

func TestCopiesAgainstPointReads(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range seeds(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newCopyHistory(t, seed)
			for step := range 3000 {
				h.step()
				if step%10 == 9 {
					h.compare()
				}
				if step%200 == 199 {
					h.install()
					h.must(h.other.Checkpoint(nil))
				}
			}
			for what, n := range map[string]int{
				"expiries": h.expired, "flushes": h.flushes, "crashes": h.crashes, "splits": h.splits,
				"snapshots": h.installed, "intents": h.intents, "collected versions": h.collected, "reads of copies": h.fromCopies,
			} {
				if n == 0 {
					t.Errorf("the run had no %s", what)
				}
			}
		})
	}
}

func TestStaleCopyIsFound(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	if err := r.store.Copies().Start(); err != nil {
		t.Fatal(err)
	}
	finishPass(t, r.store)
	r.one(set("k", "old"))
	r.checkpoint()
	stale := storetest.Pairs(t, r.store, storage.KindCopy)[0]
	r.one(set("k", "new"))
	r.checkpoint()
	state, scan := r.State(), &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 1, Values: true}
	if d := listingDiff(r.store, &state, r.now, scan); d != "" {
		t.Fatal(d)
	}
	b := r.store.NewBatch()
	b.Set(stale.Key, stale.Value)
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	r.checkpoint()
	if listingDiff(r.store, &state, r.now, scan) == "" {
		t.Error("a stale copy was not found")
	}
}

func TestCopiesAreInNoSnapshot(t *testing.T) {
	r := filledReplica(t)
	before := r.snapshot()
	r.checkpoint()
	if err := r.store.Copies().Start(); err != nil {
		t.Fatal(err)
	}
	finishPass(t, r.store)
	if len(storetest.Pairs(t, r.store, storage.KindCopy)) == 0 || !bytes.Equal(r.snapshot(), before) {
		t.Error("the store has no copies, or they have changed the snapshot")
	}
}

func TestRepeatedListingBecomesCachedBitByBit(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	if err := r.store.Copies().Start(); err != nil {
		t.Fatal(err)
	}
	finishPass(t, r.store)
	const keys = 3 * cachedCopiesMax
	for i := range keys {
		r.one(set(fmt.Sprint("k", i), "v"))
	}
	r.restart()
	for want := uint64(keys); ; want -= cachedCopiesMax {
		ticket, snap := r.CacheTicket(), r.store.Snapshot()
		listing := snap.Listing()
		res, err := r.Read(Caching(listing, ticket), r.now, &op.Scan{Space: op.SpaceKey, ByName: true, Limit: keys})
		listing.Done()
		snap.Close()
		if err != nil || len(res.Items) != keys || listing.CopyReads() != want {
			t.Fatalf("%d of %d keys came from copies, want %d: %v", listing.CopyReads(), len(res.Items), want, err)
		}
		if want == 0 {
			return
		}
	}
}
