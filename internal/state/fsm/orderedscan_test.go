package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// listHistory is a random history of partitions that share a store: writes, deletions, committed
// and aborted intents, GC, splits, and snapshots applied to another store.
type listHistory struct {
	t     *testing.T
	r     *rand.Rand
	parts []*replica
	other *storage.Store // where snapshots are installed
	now   op.Timestamp
	safe  op.Timestamp
	open  map[string]open // intents by name
	log   []partEntry     // the entries of on

	intents, splits, installed, collected, pages, blocked, resolved int
}

// partEntry is a log entry of one of a listHistory's partitions.
type partEntry struct {
	LogEntry
	part int
}

// open is a transaction with one intent.
type open struct {
	txn   op.TxnID
	name  op.Name
	since op.Timestamp // the prewrite timestamp; the commit is later
}

func newHistory(t *testing.T, seed uint64) *listHistory {
	h := &listHistory{t: t, r: rand.New(rand.NewPCG(seed, 77)), open: map[string]open{}}
	h.parts = []*replica{newReplica(t, op.Position{}, op.Position{})}
	h.other = storetest.Open(t, disktest.Dir(t))
	h.now = h.parts[0].now
	return h
}

func (h *listHistory) name() []byte {
	switch h.r.IntN(4) {
	case 0:
		return []byte{'u', byte(h.r.IntN(3)), byte(h.r.IntN(40))}
	case 1:
		return fmt.Appendf(nil, "user:{%d}%d", h.r.IntN(4), h.r.IntN(30))
	}
	return fmt.Appendf(nil, "user:%d", h.r.IntN(150))
}

// on runs an operation on a partition at the next timestamp.
func (h *listHistory) on(part int, o op.Op) op.Result {
	h.t.Helper()
	p := h.parts[part]
	p.now = h.now
	e := p.entry(RequestBatch{o})
	res, err := p.Apply([]LogEntry{e})
	if err != nil {
		h.t.Fatal(err)
	}
	h.now, h.log = p.now, append(h.log, partEntry{e, part})
	return res[0][0]
}

func (h *listHistory) owner(key []byte) int {
	return slices.IndexFunc(h.parts, func(p *replica) bool { return p.Owns(key) })
}

func (h *listHistory) step() {
	key := h.name()
	part := h.owner(key)
	switch h.r.IntN(20) {
	case 0, 1, 2, 3, 4:
		h.on(part, &op.Delete{Key: key})
	case 5, 6:
		h.prewrite(part, key)
	case 7, 8:
		h.resolve()
	case 9:
		if h.r.IntN(3) == 0 {
			h.collect()
		}
	case 10:
		if len(h.parts) < 4 && h.r.IntN(4) == 0 {
			h.split(part, key)
		}
	default:
		h.on(part, &op.Set{Key: key, Value: bytes.Repeat([]byte("v"), h.r.IntN(40)*(1+50*h.r.IntN(2)))})
	}
}

func (h *listHistory) prewrite(part int, key []byte) {
	if _, has := h.open[string(key)]; has {
		return
	}
	h.now++
	n := op.Key(key)
	txn := op.TxnID(h.now)
	res := h.on(part, &op.Prewrite{Txn: txn, Primary: n, AtPrimary: true, Deadline: op.MaxTimestamp,
		Writes: []op.Write{{Name: n, Type: 1, Value: bytes.Repeat([]byte("t"), 1+2000*h.r.IntN(2)), Deleted: h.r.IntN(3) == 0}}})
	if res.Done {
		h.open[string(key)] = open{txn, n, h.now}
		h.intents++
	}
}

func (h *listHistory) resolve() {
	if len(h.open) == 0 {
		return
	}
	all := slices.Sorted(maps.Keys(h.open))
	x := h.open[all[h.r.IntN(len(all))]]
	h.now++
	at := x.since + 1 + op.Timestamp(h.r.IntN(int(h.now-x.since))) // it is resolved long after it was committed
	o := &op.Resolve{Txn: x.txn, Names: []op.Name{x.name}, Committed: h.r.IntN(2) == 0, At: at}
	if res := h.on(h.owner(x.name.Key), o); res.Status != op.OK {
		h.t.Fatalf("%+v", res)
	}
	delete(h.open, string(x.name.Key))
}

func (h *listHistory) collect() {
	h.safe = h.now - op.Timestamp(h.r.IntN(20))
	for i, p := range h.parts {
		h.on(i, &op.SafePoint{At: h.safe})
		s := p.State()
		for o := (&op.Collect{Space: op.SpaceKey, From: s.From, To: s.To}); ; {
			res := h.on(i, o)
			if h.collected += int(res.Int); res.Next == nil {
				break
			}
			o.From = *res.Next
		}
	}
}

func (h *listHistory) split(part int, key []byte) {
	p := at(string(key))
	if s := h.parts[part].State(); !s.Splits(p) {
		return
	}
	h.parts[part].now = h.now
	id := uint32(10 + len(h.parts))
	if res := h.parts[part].split(id, p); res.Done {
		h.now = h.parts[part].now
		h.parts = append(h.parts, h.parts[part].child(id))
		h.splits++
	}
}

// install applies a snapshot of a partition to the other store, over any earlier one, and sometimes
// destroys the replica again.
func (h *listHistory) install() {
	h.t.Helper()
	p := h.parts[h.r.IntN(len(h.parts))]
	s := p.State()
	err := CreateEmpty(h.other, p.ID(), s.From, s.To)
	if errors.Is(err, ErrRangeReserved) { // it still has the parent with its range from before a split
		return
	}
	if err != nil && !errors.Is(err, ErrExists) {
		h.t.Fatal(err)
	}
	m, err := Open(h.other, p.ID())
	if err == nil {
		err = m.Restore(bytes.NewReader(p.snapshot()))
	}
	if err != nil {
		h.t.Fatal(err)
	}
	h.sound(h.other)
	snap := h.other.Snapshot()
	h.same(snap, m, &op.Scan{Space: op.SpaceKey, From: s.From, To: s.To, ByName: true, Limit: 1000}, h.now)
	snap.Close()
	if h.installed++; h.r.IntN(3) == 0 {
		if err := errors.Join(Destroy(h.other, p.ID()), clearTombstone(h.other, p.ID())); err != nil {
			h.t.Fatal(err)
		}
		h.sound(h.other)
	}
}

func (h *listHistory) sound(s *storage.Store) {
	h.t.Helper()
	if d := storetest.NameIndexDiff(h.t, s); d != "" {
		h.t.Fatal(d)
	}
}

// same compares a page from the key index, with and without the cache, with one from the slots.
func (h *listHistory) same(r mvcc.Reader, m *Machine, o *op.Scan, at op.Timestamp) {
	h.t.Helper()
	want, err := scanSlots(mvcc.NewAt(r, at), o)
	for i, from := range []mvcc.Reader{r, timestampReader{r, m.cache, at}} {
		got, gotErr := scanList(mvcc.NewAt(from, at), o, func(n op.Name) bool { return InRange(n.Key, o.From, o.To) })
		if intent, ok := errors.AsType[*mvcc.IntentError](err); ok { // the slot scan also visits keys after the page
			h.blocked++
			if gotErr != nil && !errors.As(gotErr, &intent) {
				h.t.Fatalf("%+v at %d: %v", o, at, gotErr)
			}
			on := intent.Intent.Name.Key
			// The cache may already show the intent as resolved. The slot scan also examines the
			// excluded start key.
			if i == 0 && gotErr == nil && !(o.After && bytes.Equal(on, o.Start)) && (got.Next == nil || bytes.Compare(on, got.Next.Name) <= 0) {
				h.t.Fatalf("%+v at %d: the page goes past the intent on %q", o, at, on)
			}
			continue
		}
		if err != nil || gotErr != nil {
			h.t.Fatalf("%+v at %d: %v, and %v from the slots", o, at, gotErr, err)
		}
		if d := differ(got, want); d != "" {
			h.t.Fatalf("%+v at %d: %s", o, at, d)
		}
		h.pages++
	}
}

func differ(got, want op.Result) string {
	equal := slices.EqualFunc(got.Items, want.Items, func(a, b op.Item) bool {
		return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.Rev == b.Rev && a.TS == b.TS
	})
	switch {
	case !equal:
		return fmt.Sprintf("got %d items %+v\nwant %d %+v", len(got.Items), got.Items, len(want.Items), want.Items)
	case (got.Next == nil) != (want.Next == nil) || got.Next != nil && !bytes.Equal(got.Next.Name, want.Next.Name):
		return fmt.Sprintf("Next %+v, want %+v", got.Next, want.Next)
	}
	return ""
}

func (h *listHistory) compare() {
	h.t.Helper()
	h.sound(h.parts[0].store)
	snap := h.parts[0].store.Snapshot()
	defer snap.Close()
	for _, p := range h.parts {
		s := p.State()
		for range 4 {
			o := &op.Scan{Space: op.SpaceKey, From: s.From, To: s.To, ByName: true, Limit: uint32(1 + h.r.IntN(30)), Values: h.r.IntN(2) == 0}
			if o.Prefix = [][]byte{nil, []byte("u"), []byte("user:"), []byte("user:{1}"), {'u', 1}}[h.r.IntN(5)]; h.r.IntN(2) == 0 {
				o.Start, o.After = h.name(), h.r.IntN(2) == 0
			}
			if h.r.IntN(2) == 0 {
				o.End = h.name()
			}
			h.same(snap, p.Machine, o, max(h.safe, h.now-op.Timestamp(h.r.IntN(60))))
		}
	}
	for range 20 {
		h.compareSettled(snap, h.name(), max(h.safe, h.now-op.Timestamp(h.r.IntN(60))))
	}
}

// compareSettled compares a cached read at a timestamp with the same read from the store.
func (h *listHistory) compareSettled(snap mvcc.Reader, key []byte, at op.Timestamp) {
	h.t.Helper()
	p := h.parts[h.owner(key)]
	got, ok := p.ReadCachedAt(at, []op.Op{&op.Get{Key: key}}, nil)
	if !ok {
		return
	}
	want, err := Read(snap, at, &op.Get{Key: key})
	if err != nil || got[0].Found != want.Found || !bytes.Equal(got[0].Value, want.Value) || got[0].TS != want.TS {
		h.t.Fatalf("%q at %d is %+v in the cache, and %+v, %v in the store", key, at, got[0], want, err)
	}
	h.resolved++
}

// behind compares pages from a storage snapshot while the cache is ahead of it.
func (h *listHistory) behind() {
	h.t.Helper()
	snap, at := h.parts[0].store.Snapshot(), h.now
	defer snap.Close()
	for range 30 {
		h.step()
	}
	if at < h.safe {
		return
	}
	for _, p := range h.parts {
		s := p.State()
		h.same(snap, p.Machine, &op.Scan{Space: op.SpaceKey, From: s.From, To: s.To, ByName: true, Limit: uint32(1 + h.r.IntN(100)), Values: true}, at)
	}
}

// The key index and the slots yield the same page at every timestamp. The index lists exactly the
// stored keys, also after a snapshot.
func TestKeyIndexAgainstSlots(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range seeds(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, seed)
			for step := range 1200 {
				h.step()
				if step%20 == 19 {
					h.compare()
					h.behind()
				}
				if step%100 == 99 {
					h.install()
				}
			}
			if h.splits == 0 || h.installed < 3 || h.collected < 50 || h.intents < 20 || h.pages < 200 || h.blocked == 0 || h.resolved < 200 {
				t.Errorf("the run covered too little: %+v", *h)
			}
		})
	}
}

// The comparison detects a missing and a surplus index entry.
func TestKeyIndexMismatchIsFound(t *testing.T) {
	for what, spoil := range map[string]func(b *storage.Batch){
		"missing":  func(b *storage.Batch) { b.Delete(storage.AppendName(nil, op.Key([]byte("k1")))) },
		"too many": func(b *storage.Batch) { storage.AddName(b, op.Key([]byte("other"))) },
	} {
		r := newReplica(t, op.Position{}, op.Position{})
		r.one(set("k1", "v"))
		b := r.store.NewBatch()
		spoil(b)
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
		if storetest.NameIndexDiff(t, r.store) == "" {
			t.Errorf("%s: not found", what)
		}
	}
}

// A prefix that belongs to other partitions yields a bounded page that reports how far it got.
func TestKeyIndexPageIsBounded(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{Slot: 8192})
	b := r.store.NewBatch()
	n := 0
	for i := 0; n < listSeenMax+100; i++ {
		if name := op.Key(fmt.Appendf(nil, "x%06d", i)); name.Slot() >= 8192 {
			storage.AddName(b, name)
			n++
		}
		if b.Len() > 1000 {
			if err := b.Commit(); err != nil {
				t.Fatal(err)
			}
			b = r.store.NewBatch()
		}
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	mine := "y"
	for i := 0; !r.Owns([]byte(mine)); i++ {
		mine = fmt.Sprint("y", i)
	}
	r.one(set(mine, "v"))
	o := &op.Scan{Space: op.SpaceKey, To: op.Position{Slot: 8192}, ByName: true, Limit: 10}
	res := r.read(o)
	if len(res.Items) > 0 || res.Next == nil || bytes.Compare(res.Next.Name, []byte(mine)) >= 0 {
		t.Fatalf("%+v", res)
	}
	o.Start, o.After = res.Next.Name, true
	if res = r.read(o); len(res.Items) != 1 || res.Next != nil {
		t.Errorf("%+v", res)
	}
}

func TestSlotsOfARange(t *testing.T) {
	from := op.Position{Slot: 3}
	expectEqual(t, "to the start of a slot", slotsOf(from, op.Position{Slot: 5}), 2)
	expectEqual(t, "into a slot", slotsOf(from, op.Position{Slot: 5, Name: []byte("a")}), 3)
}

func TestPartExcludesItsEnd(t *testing.T) {
	expectEqual(t, "the part", partOf([]Part{{To: at("a")}}, at("a")), nil)
}

// The keys of database 0 lie on both sides of the other databases in the key index.
func TestOrderedScanPassesOtherDatabases(t *testing.T) {
	r, o := replicaAt(t, op.V3), &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 9}
	r.do(RequestBatch{set("a", ""), set(otherDatabase, ""), set(string(op.DB(0).Qualify(op.AfterDatabases())), "")})
	expectEqual(t, "keys", len(r.read(o).Items), 2)
	r.one(&op.Prewrite{Txn: r.now, Primary: op.Key([]byte("a")), Writes: []op.Write{writeOf("a", "")}})
	expectEqual(t, "status with an intent", r.readAt(r.now+1, o).Status, op.Blocked)
}
