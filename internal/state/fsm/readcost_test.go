package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// plainReader makes reads visit every slot, and search the history with a scan. It hides the change index and FiledAt, and
// its name index has no end.
type plainReader struct{ mvcc.Reader }

func (plainReader) FiledAt([]byte) ([]byte, error) { return nil, nil }

func (p plainReader) Get(key []byte) ([]byte, bool, error) {
	if storage.Kind(key[0]) == storage.KindChange {
		return nil, false, nil
	}
	return p.Reader.Get(key)
}

func (p plainReader) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	if storage.Kind(lo[0]) != storage.KindName {
		return p.Reader.WalkLive(lo, hi, at, fn)
	}
	for key := storage.AppendName(nil, op.Key([]byte("k"))); ; {
		if visit, err := fn(key, nil); visit.Stop || err != nil {
			return err
		}
	}
}

// stepWithFlushes is step, with expiries, another database, flushes and history files.
func (h *listHistory) stepWithFlushes() {
	for _, p := range h.parts {
		p.rules = op.Newest
	}
	key := op.DB(h.r.IntN(2)).Qualify(h.name())
	switch n := h.r.IntN(200); {
	case n < 20:
		h.on(h.owner(key), &op.Set{Key: key, Value: []byte("x")})
	case n < 30:
		h.on(h.owner(key), &op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 + h.r.Int64N(9)}})
	case n < 40:
		h.now = h.now.Add(1)
	case n == 40:
		for part := range h.parts {
			h.on(part, &op.BeginFlush{Databases: 1})
		}
	case n == 41:
		h.parts[0].must(h.parts[0].store.Checkpoint(func() {}))
	default:
		h.step()
	}
}

// rangeReads returns each kind of read of a random range of a partition.
func (h *listHistory) rangeReads(s State, since op.Timestamp) []op.Op {
	db := op.DB(h.r.IntN(5) / 4)
	prefix := db.Qualify([]byte([]string{"", "user:", "user:1", "user:{1}", "u\x01", "user:77"}[h.r.IntN(6)]))
	bySlot := op.Scan{Space: op.SpaceKey, From: s.From, To: s.To, Prefix: prefix, Limit: 1 + h.r.Uint32N(200), Values: true}
	byName := bySlot
	byName.ByName, byName.Start = true, db.Qualify(h.name()[:h.r.IntN(3)])
	return []op.Op{
		&bySlot, &byName,
		&op.CountDatabase{Space: op.SpaceKey, From: s.From, To: s.To, DB: db},
		&op.ValidateReads{Txn: since, At: h.now, Scans: []op.ScannedRange{*byName.Range()}},
		&op.Changes{Space: op.SpaceKey, From: s.From, To: s.To, Prefix: prefix, Since: since, Limit: 1000, Meta: true},
	}
}

// comparePlain compares reads with and without a plainReader, and returns the first difference. It counts each status.
func (h *listHistory) comparePlain(times []op.Timestamp, wrap func(mvcc.Reader) mvcc.Reader, statuses map[op.Status]int) string {
	snap := h.parts[0].store.Snapshot()
	defer snap.Close()
	for _, p := range h.parts {
		s := p.State()
		for range 6 {
			past := max(h.safe, times[len(times)-1-h.r.IntN(min(len(times), 1<<h.r.IntN(9)))])
			for _, o := range h.rangeReads(s, past) {
				at, plain := h.now, s.Flushes.Pending.Reader(plainReader{snap})
				scan, isScan := o.(*op.Scan)
				if isScan {
					at = past
				}
				got, err := outcome(Read(s.Flushes.Pending.Reader(wrap(snap)), at, o))
				p.must(err)
				var want op.Result
				if isScan && scan.ByName {
					want, err = outcome(scanSlots(mvcc.NewAt(plain, at), scan))
				} else {
					want, err = outcome(Read(plain, at, o))
				}
				p.must(err)
				statuses[want.Status]++
				if isScan && scan.ByName && want.Status != op.OK {
					continue // The slots also have the intents after the page.
				}
				if !bytes.Equal(encoded([]op.Result{got}), encoded([]op.Result{want})) {
					return fmt.Sprintf("%T%+v at %d: got %+v\nwant %+v", o, o, at, got, want)
				}
			}
		}
	}
	return ""
}

func playAgainstPlain(t *testing.T, seed uint64, wrap func(mvcc.Reader) mvcc.Reader) (difference string, statuses map[op.Status]int) {
	h, statuses := newHistory(t, seed), map[op.Status]int{}
	h.parts[0].buildChangeIndex(func() {})
	var times []op.Timestamp
	for step := 1; step <= 900 && difference == ""; step++ {
		h.stepWithFlushes()
		times = append(times, h.now)
		if step%30 == 0 {
			difference = h.comparePlain(times, wrap, statuses)
		}
	}
	return difference, statuses
}

// The indexes and the lookups in history files change no result.
func TestRangeReadsAgainstPlainWalk(t *testing.T) {
	for seed := range seeds(3) {
		difference, statuses := playAgainstPlain(t, seed, func(r mvcc.Reader) mvcc.Reader { return r })
		if difference != "" || len(statuses) < 3 || statuses[op.OK] < 300 {
			t.Errorf("seed %d, statuses %v: %s", seed, statuses, difference)
		}
	}
}

// withoutKind is a Reader whose scans omit the rows of a kind.
type withoutKind struct {
	mvcc.Reader
	kind storage.Kind
}

func (w withoutKind) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	if storage.Kind(lo[0]) == w.kind {
		return nil
	}
	return w.Reader.Scan(lo, hi, reverse, keysOnly, fn)
}

func TestComparisonWithPlainWalkFindsAGapInAnIndex(t *testing.T) {
	difference, _ := playAgainstPlain(t, 0, func(r mvcc.Reader) mvcc.Reader { return withoutKind{r, storage.KindChange} })
	if difference == "" {
		t.Error("an empty change index went unnoticed")
	}
}

func (r *replica) setMany(prefix string, n int) {
	all := make(RequestBatch, n)
	for i := range all {
		all[i] = set(fmt.Sprint(prefix, i), "v")
	}
	for batch := range slices.Chunk(all, 100) {
		r.do(batch)
	}
}

// Reads of ten keys visit few rows beside other keys, and beside flushed keys with the same prefix.
func TestRangeReadsCostWhatTheyReturn(t *testing.T) {
	for _, others := range []string{"other/", "few/flushed"} {
		r := replicaAt(t, op.Newest)
		r.buildChangeIndex(func() {})
		r.setMany(others, 4000)
		r.now = r.now.Add(2)
		if others != "other/" {
			r.flushDatabase0()
		}
		r.setMany("few/", 10)
		bySlot := op.Scan{Space: op.SpaceKey, Prefix: []byte("few/"), Limit: 100}
		byName := bySlot
		byName.ByName, byName.Limit = true, 1000
		validate := &op.ValidateReads{Txn: r.now, At: r.now + 1, Scans: []op.ScannedRange{*byName.Range()}}
		// The sample takes an entry of the name index and a record for each name.
		for o, rowsMax := range map[op.Op]int{&bySlot: 300, validate: 300, &byName: 300 + 2*sampleReads} {
			res, rows := r.readCounted(o)
			if _, lists := o.(*op.Scan); !res.Done || lists && len(res.Items) != 10 || rows > rowsMax {
				t.Errorf("beside %s*, %T%+v reads %d rows for %d keys", others, o, o, rows, len(res.Items))
			}
		}
	}
}

// If one key in twenty was written after a flush, a page reads its own names, and does not visit the slots of all those keys.
func TestPagesAfterAPartialRefill(t *testing.T) {
	r := replicaAt(t, op.Newest)
	r.buildChangeIndex(func() {})
	r.setMany("k", 10_000)
	r.flushDatabase0()
	for i := 0; i < 10_000; i += 20 {
		r.one(set(fmt.Sprint("k", i), "again"))
	}
	if res, rows := r.readCounted(&op.Scan{Space: op.SpaceKey, ByName: true, Limit: 100}); len(res.Items) != 100 || rows > 4400 {
		t.Errorf("a page of %d keys reads %d rows", len(res.Items), rows)
	}
}

// The change index tells the keys since a flush only to reads after that flush, and only if it reaches back to it.
func TestScanAroundAFlush(t *testing.T) {
	r := replicaAt(t, op.Newest)
	r.buildChangeIndex(func() {})
	r.setMany("old", 300)
	before := r.now
	r.now = r.now.Add(2)
	r.flushDatabase0()
	r.setMany("new", 10)
	r.now = r.now.Add(2)
	scan := &op.Scan{Space: op.SpaceKey, Limit: 1000}
	expectEqual(t, "before the flush", len(r.readAsOf(before, scan).Items), 300)
	_, err := r.store.ChangeIndex().Trim(r.now)
	r.must(err)
	expectEqual(t, "with a trimmed index", len(r.readAsOf(r.now, scan).Items), 10)
}

// A listing of replaced keys needs one lookup for each, and a missed change that is cached needs none.
func TestReadsOfThePastTakeOneLookup(t *testing.T) {
	const keys = 200
	r := replicaAt(t, op.Newest)
	r.buildChangeIndex(func() {})
	r.setMany("k", keys)
	then := r.now
	r.setMany("k", keys)
	if res, rows := r.readCounted(&op.Changes{Space: op.SpaceKey, Since: then, Limit: keys}); len(res.Items) != keys || rows > keys/4 {
		t.Errorf("%d changes take %d rows", len(res.Items), rows)
	}
	r.now = then
	if res, rows := r.readCounted(&op.Scan{Space: op.SpaceKey, ByName: true, Limit: keys}); len(res.Items) != keys || rows > 2*keys+5 {
		t.Errorf("%d replaced keys take %d rows", len(res.Items), rows)
	}
}
