package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// rowList is a Reader of sorted rows. It is much cheaper to fill than a store.
type rowList struct {
	rows    []storetest.Pair
	visited int // by scans
}

func (l *rowList) from(key []byte) []storetest.Pair {
	i, _ := slices.BinarySearchFunc(l.rows, key, func(p storetest.Pair, key []byte) int { return bytes.Compare(p.Key, key) })
	return l.rows[i:]
}

func (l *rowList) Get(key []byte) ([]byte, bool, error) {
	rest := l.from(key)
	if len(rest) == 0 || !bytes.Equal(rest[0].Key, key) {
		return nil, false, nil
	}
	return rest[0].Value, true, nil
}

func (l *rowList) FiledAt([]byte) ([]byte, error) { return nil, nil }

// Scan ignores the direction, because only the history is scanned in reverse and the list has none.
func (l *rowList) Scan(lo, hi []byte, _, _ bool, fn func(key, value []byte) (bool, error)) error {
	return l.WalkLive(lo, hi, 0, func(key, value []byte) (storage.Visit, error) {
		more, err := fn(key, value)
		return storage.Visit{Stop: !more}, err
	})
}

func (l *rowList) WalkLive(lo, hi []byte, _ op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	for rest := l.from(lo); len(rest) > 0 && bytes.Compare(rest[0].Key, hi) < 0; {
		l.visited++
		step, err := fn(rest[0].Key, rest[0].Value)
		if err != nil || step.Stop {
			return err
		}
		rest = rest[1:]
		if step.To != nil {
			rest = l.from(step.To)
		}
	}
	return nil
}

// nthKey returns a key of the given length. All share a slot, so slot order is key order.
func nthKey(i, length int) []byte { return fmt.Appendf(nil, "{s}%0*d", length-3, i) }

// keyRows returns the records and the key index of n keys, with the value "12" and timestamp 1001.
func keyRows(t *testing.T, n, keyBytes int) *rowList {
	r := replicaAt(t, op.V3)
	r.one(set("a", "12"))
	record := storetest.Pairs(t, r.store, storage.KindCurrent)[0].Value
	rows := make([]storetest.Pair, 2*n)
	for i := range n {
		name := op.Key(nthKey(i, keyBytes))
		rows[i] = storetest.Pair{Key: storage.AppendCurrent(nil, name), Value: record}
		rows[n+i] = storetest.Pair{Key: storage.AppendName(nil, name), Value: indexValue}
	}
	slices.SortFunc(rows, func(a, b storetest.Pair) int { return bytes.Compare(a.Key, b.Key) })
	return &rowList{rows: rows}
}

func TestEmptyPagesEndAtTheirRowLimit(t *testing.T) {
	rows, none := keyRows(t, exportSeenMax+1, 8), []byte("none")
	for what, c := range map[string]struct {
		r    mvcc.Reader
		o    op.Op
		next int
	}{
		"no match":              {rows, &op.Scan{Space: op.SpaceKey, Match: none}, scanSeenMax},
		"no match in key order": {rows, &op.Scan{Space: op.SpaceKey, Match: none, ByName: true}, listSeenMax - 1},
		"hidden keys":           {mvcc.Flushes{{At: 1500, Databases: 1}}.Reader(rows), &op.Scan{Space: op.SpaceKey}, scanSeenMax},
		"unchanged keys":        {rows, &op.Export{Space: op.SpaceKey, Since: 1500}, exportSeenMax},
	} {
		res, err := Read(c.r, 2000, c.o)
		if err != nil || res.Next == nil {
			t.Fatalf("%s: no next page (%v)", what, err)
		}
		expectEqual(t, what, string(res.Next.Name), string(nthKey(c.next, 8)))
	}
}

func TestScanPagesEndAtTheirSize(t *testing.T) {
	rows, slot := keyRows(t, 20, 8), op.Slot(nthKey(0, 8))
	for _, o := range []op.Scan{{}, {ByName: true}, {ByName: true, From: op.Position{Slot: slot}, To: op.Position{Slot: slot + 1}}} {
		for maxBytes, want := range map[uint32]int{30: 3, 31: 4} {
			o.Space, o.Values, o.Limit, o.MaxBytes = op.SpaceKey, true, 99, maxBytes
			rows.visited = 0
			if res, err := Read(rows, 2000, &o); err != nil || len(res.Items) != want || rows.visited > want+2 {
				t.Errorf("%+v: %d items from %d rows, want %d (%v)", o, len(res.Items), rows.visited, want, err)
			}
		}
	}
}

func TestPagesOfHiddenKeys(t *testing.T) {
	for _, c := range []struct {
		flushedAt               op.Timestamp
		keyBytes, rows, deletes int
	}{{1500, 8, hiddenKeysMax, hiddenKeysMax}, {1500, hiddenBytesMax / 8, 8, 8}, {1, 8, hiddenRowsMax, 0}} {
		s := State{Flushes: FlushState{Pending: mvcc.Flushes{{At: c.flushedAt, Databases: 1}}}}
		rows := keyRows(t, c.rows+1, c.keyBytes)
		deletes, next, err := HiddenKeys(rows, &s, nil)
		if err != nil || len(deletes) != c.deletes || !bytes.Equal(next, storage.AppendCurrent(nil, op.Key(nthKey(c.rows, c.keyBytes)))) {
			t.Errorf("%+v: %d deletions, then %.20q (%v)", c, len(deletes), next, err)
		}
	}
}

func TestCountingNamesStopsAtTheLimit(t *testing.T) {
	o := &op.Changes{Space: op.SpaceKey}
	const fewNames = 20
	for _, names := range []int{fewNames, fewNames + 1, fewNames + 9} {
		rows, wantVisited := keyRows(t, names, 8), min(names, fewNames+1)
		few, err := fewerNames(rows, o, fewNames+1)
		if err != nil || few != (names == fewNames) || rows.visited != wantVisited {
			t.Errorf("%d names: fewerNames returned %v, %v after %d rows", names, few, err, rows.visited)
		}
	}
}

// A read of the change index that has wasted work visits the names instead if they are few. At its
// limit it returns a short page, or gives up if it has nothing.
func TestWastedWorkInTheChangeIndex(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.buildChangeIndex(func() {})
	r.now = r.now.Add(5)
	r.one(set("unwanted", ""))
	index := storetest.Pairs(t, r.store, storage.KindChange)
	row := index[len(index)-1]
	names := keyRows(t, indexWorkFirst/nameWork, 8)
	for _, c := range []struct {
		work, versions  int
		more, abandoned bool
		upTo            op.Timestamp
	}{
		{indexWorkFirst, 1, true, false, r.now},
		{8 * indexWorkFirst, 1, false, true, r.now},
		{indexWorkMax, 0, false, true, r.now},
		{indexWorkMax, 1, false, false, storage.ChangeTime(row.Key) - 1},
	} {
		x := indexReader{lister: newLister(names, r.now, 0, &op.Changes{Space: op.SpaceKey, Prefix: []byte("{s}")})}
		x.versions, x.compareAt, x.wasted = c.versions, c.work, c.work-indexRowWork-1
		more, err := x.row(row.Key, row.Value)
		if err != nil || more != c.more || x.abandoned != c.abandoned || x.page.UpTo != c.upTo {
			t.Errorf("%+v: more %v, abandoned %v, up to %d (%v)", c, more, x.abandoned, x.page.UpTo, err)
		}
	}
}

func TestOldest(t *testing.T) {
	const elementBytes = 10
	size := func(ts *op.Timestamp) (op.Timestamp, int) { return *ts, elementBytes }
	byTime := func(a, b *op.Timestamp) int { return cmp.Compare(*a, *b) }
	for _, c := range []struct {
		limit, maxBytes int
		want            string
	}{{2, 0, "[1 1] 1"}, {3, 0, "[1 1 2 2] 2"}, {999, 20, "[1 1] 1"}, {999, 21, "[1 1 2 2] 2"}} {
		p := NewOldest(c.limit, c.maxBytes, 99, size, byTime)
		for i := range op.Timestamp(100) {
			p.Add(50 - i/2)
			if len(p.all) > 8 {
				t.Fatalf("%+v: %d elements are in memory", c, len(p.all))
			}
		}
		kept := p.Take()
		expectEqual(t, c, fmt.Sprint(kept, p.UpTo), c.want)
	}

	// It sorts once per page of additions, and not after each.
	const perPage, pages = 100, 10
	for _, limits := range [][2]int{{perPage, 0}, {1 << 20, perPage * elementBytes}} {
		p, cuts := NewOldest(limits[0], limits[1], op.MaxTimestamp, size, byTime), 0
		for ts := op.Timestamp(perPage * pages); ts > 0; ts-- {
			before := p.UpTo
			p.Add(ts)
			if p.UpTo != before {
				cuts++
			}
		}
		if cuts > pages {
			t.Errorf("limits %v: %d cuts for %d pages", limits, cuts, pages)
		}
	}
}

// A page holds a whole transaction, however small its limits are.
func TestOldestSortsALargeTransactionRarely(t *testing.T) {
	const elements = 2000
	size := func(*int) (op.Timestamp, int) { return 1, 10 }
	for _, limits := range [][2]int{{1, 0}, {1 << 20, 1}} {
		comparisons := 0
		p := NewOldest(limits[0], limits[1], op.MaxTimestamp, size, func(a, b *int) int {
			comparisons++
			return cmp.Compare(*a, *b)
		})
		for i := range elements {
			p.Add(i * 7919 % elements)
		}
		if kept := p.Take(); len(kept) != elements || comparisons > 50*elements {
			t.Errorf("limits %v: %d comparisons have kept %d of %d elements", limits, comparisons, len(kept), elements)
		}
	}
}

// A follower could never read a result that exceeds a network frame, so its watches would stop.
func TestChangesOfALargeTransactionComeInParts(t *testing.T) {
	const keyBytes, keys = 8000, ChangesBytesMax / 8000 * 3 / 2
	rows, read := keyRows(t, keys, keyBytes), 0
	for from := new(op.Position); from != nil; {
		res, err := Read(rows, 2000, &op.Changes{Space: op.SpaceKey, From: *from, Limit: 1})
		if size := op.ResultSize(&res); err != nil || size > ChangesBytesMax || len(res.Items) == 0 {
			t.Fatalf("a result has %d changes in %d bytes (%v)", len(res.Items), size, err)
		}
		read, from = read+len(res.Items), res.Next
	}
	expectEqual(t, "changes", read, keys)
}

func TestDividedResultsHaveEachVersionOnce(t *testing.T) {
	var all []op.Item
	for i := range 60 {
		all = append(all, op.Item{Key: fmt.Appendf(nil, "{%d}%d", i%5, i%20), TS: op.Timestamp(i)})
	}
	for _, bytesMax := range []int{1, 1000, 3000} {
		var got []op.Item
		for from := new(op.Position); from != nil; {
			res := op.Result{Items: slices.DeleteFunc(slices.Clone(all), func(it op.Item) bool { return !InRange(it.Key, *from, op.Position{}) })}
			divide(&res, bytesMax)
			if n := len(res.Items); n == 0 || n > 3 && op.ResultSize(&res) > bytesMax {
				t.Fatalf("limit %d: a result has %d versions in %d bytes", bytesMax, n, op.ResultSize(&res))
			}
			got, from = append(got, res.Items...), res.Next
		}
		slices.SortFunc(got, func(a, b op.Item) int { return cmp.Compare(a.TS, b.TS) })
		expectEqual(t, bytesMax, fmt.Sprint(got), fmt.Sprint(all))
	}
}

func TestChangesCountKeysAndValues(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.do(RequestBatch{set("a", "12"), set("b", "12"), set("c", "12")})
	expectEqual(t, "changes in 6 bytes", len(r.read(&op.Changes{Space: op.SpaceKey, Limit: 9, MaxBytes: 6}).Items), 2)
}

func TestLimitsOfMetaList(t *testing.T) {
	var rows rowList
	value := make([]byte, 9+metaPageBytesMax/2-len(metaEntryKey([]byte("p1"))))
	value[0] = metaFormat
	for _, name := range []string{"p1", "p2", "p3", "p4"} {
		rows.rows = append(rows.rows, storetest.Pair{Key: metaEntryKey([]byte(name)), Value: value})
	}
	for want, o := range map[int]op.MetaList{3: {Limit: 9}, 2: {Limit: 2}, 0: {Limit: 9, Prefix: []byte("p1"), After: []byte("p1")}} {
		if res, err := metaList(&rows, &o); err != nil || len(res.Items) != want {
			t.Errorf("%+v: %d entries, want %d (%v)", o, len(res.Items), want, err)
		}
	}
}
