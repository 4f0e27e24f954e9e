package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kahuna/internal/op"
)

// In these tests a current record is empty if its name is live, and else the time of its deletion.
func testTombstone(value []byte) (op.Timestamp, bool) {
	if len(value) == 0 {
		return 0, false
	}
	return op.Timestamp(binary.BigEndian.Uint64(value)), true
}

func numberedName(i int) op.Name { return op.Key(fmt.Appendf(nil, "job/%06d", i)) }

// collectedName as the time of a deletion makes writeNames remove the names, as MVCC GC does.
const collectedName = op.MaxTimestamp

// writeNames writes the names [from, to). It makes them live if deleted is 0.
func writeNames(t *testing.T, s *Store, from, to int, deleted op.Timestamp) {
	t.Helper()
	b := s.NewBatch()
	for i := from; i < to; i++ {
		n := numberedName(i)
		if deleted == collectedName {
			b.Delete(AppendCurrent(nil, n))
			b.Delete(AppendName(nil, n))
			continue
		}
		_, had, err := b.Get(AppendCurrent(nil, n))
		if must(t, err); !had {
			AddName(b, n)
		}
		var value []byte
		if deleted > 0 {
			value = number(uint64(deleted))
		}
		b.Set(AppendCurrent(nil, n), value)
	}
	must(t, b.Commit())
}

func bothOrders() (all [2]KeyRange) {
	all[0].Lo, all[0].Hi = Bounds(KindCurrent, op.SpaceKey, op.Position{}, op.Position{})
	all[1].Lo, all[1].Hi = NameBounds(op.SpaceKey, nil, nil, nil)
	return all
}

func learn(t *testing.T, s *Store, l Learning) {
	t.Helper()
	if l.Tombstone == nil {
		l.Tombstone = testTombstone
	}
	for l.Lo != nil {
		var err error
		l.Lo, _, err = s.DeadSpans().Learn(l)
		must(t, err)
	}
}

// visible lists the keys of a range whose names are not deleted at a timestamp, with or without
// skipping.
func visible(t *testing.T, snap *Snapshot, r KeyRange, at op.Timestamp, skip bool) (keys []string) {
	t.Helper()
	visit := func(key, value []byte) (step Visit, err error) {
		if n, nameErr := ParseName(key); nameErr == nil {
			value, _, err = snap.Get(AppendCurrent(nil, n))
		}
		deleted, dead := testTombstone(value)
		if !dead || deleted > at {
			keys = append(keys, string(key))
		}
		return Visit{Dead: dead, Live: !dead}, err
	}
	if skip {
		must(t, snap.WalkLive(r.Lo, r.Hi, at, visit))
		return keys
	}
	must(t, snap.Scan(r.Lo, r.Hi, false, false, func(key, value []byte) (bool, error) {
		_, err := visit(key, value)
		return true, err
	}))
	return keys
}

// rowsStepped counts the keys and delete markers that a scan of the present steps over.
func rowsStepped(t *testing.T, s *Store, r KeyRange) (rows int) {
	t.Helper()
	snap := s.Snapshot()
	defer snap.Close()
	w := skipper{spans: snap.view.dead, hi: r.Hi, at: op.MaxTimestamp, skipped: func(_, _ []byte, _ float64, _ op.Timestamp) {}}
	must(t, s.walkSkipping(snap.view, r.Lo, &w, func(_, _ []byte, _ bool) ([]byte, bool, error) {
		rows++
		return nil, true, nil
	}))
	return rows
}

func TestScansSkipTombstonesAndMarkers(t *testing.T) {
	const names = 3000
	for _, deleted := range []op.Timestamp{5, collectedName} {
		s := openTest(t, t.TempDir())
		for i := 0; i < names; i += 100 {
			writeNames(t, s, i, i+100, deleted)
		}
		writeNames(t, s, names/2, names/2+1, 0)
		must(t, s.buffer.flush())
		for _, r := range bothOrders() {
			if rows := rowsStepped(t, s, r); rows != names {
				t.Fatalf("a scan steps over %d rows before learning, want %d", rows, names)
			}
			snap := s.Snapshot()
			visible(t, snap, r, op.MaxTimestamp, true)
			snap.Close()
			learn(t, s, Learning{KeyRange: <-s.DeadSpans().Wanted()})
			if rows := rowsStepped(t, s, r); rows > namesPerProbe {
				t.Errorf("a scan of kind %c steps over %d rows after learning", r.Lo[0], rows)
			}
		}
		// Scattered writes do not expose the deleted names around them.
		for i := 0; i < names; i += 100 {
			writeNames(t, s, i, i+1, 0)
		}
		for _, r := range bothOrders() {
			if rows := rowsStepped(t, s, r); rows > names/100+namesPerProbe {
				t.Errorf("a scan of kind %c steps over %d rows after %d writes", r.Lo[0], rows, names/100)
			}
		}
	}
}

// Skipping never changes a result: not for old snapshots, earlier timestamps, or writes that happen
// while a range is being learned.
func TestSkippingChangesNoResult(t *testing.T) {
	const names = 400
	rnd := rand.New(rand.NewPCG(1, 2))
	s, now := openTest(t, t.TempDir()), op.Timestamp(1)
	change := func() {
		now++
		from := rnd.IntN(names)
		switch rnd.IntN(6) {
		case 0, 1:
			writeNames(t, s, from, from+1+rnd.IntN(2)*rnd.IntN(30), 0)
		case 2:
			writeNames(t, s, from, from+rnd.IntN(50), collectedName)
		default:
			writeNames(t, s, from, from+rnd.IntN(80), now)
		}
	}
	randomRange := func() KeyRange {
		r := bothOrders()[rnd.IntN(2)]
		key := map[bool]func([]byte, op.Name) []byte{true: AppendName, false: AppendCurrent}[Kind(r.Lo[0]) == KindName]
		if lo, hi := key(nil, numberedName(rnd.IntN(names))), key(nil, numberedName(rnd.IntN(names))); string(lo) < string(hi) {
			return KeyRange{lo, hi}
		}
		return r
	}
	old, skipping := s.Snapshot(), 0
	defer func() { old.Close() }()
	for round := range 120 {
		change()
		if round%16 == 0 {
			must(t, s.buffer.flush())
		}
		learn(t, s, Learning{KeyRange: randomRange(), Afresh: round%7 == 0, Tombstone: func(value []byte) (op.Timestamp, bool) {
			if rnd.IntN(100) == 0 {
				change()
			}
			return testTombstone(value)
		}})
		change()
		snap := s.Snapshot()
		for _, v := range []*Snapshot{old, snap} {
			r, at := randomRange(), now-op.Timestamp(rnd.IntN(2)*rnd.IntN(int(now)))
			if got, want := visible(t, v, r, at, true), visible(t, v, r, at, false); !slices.Equal(got, want) {
				t.Fatalf("round %d: a scan of kind %c finds %d names with skipping and %d without", round, r.Lo[0], len(got), len(want))
			}
		}
		old.Close()
		old, skipping = snap, skipping+min(1, len(snap.view.dead))
	}
	if skipping < 80 {
		t.Errorf("only %d rounds had spans", skipping)
	}
}

func TestBatchSeesItsWriteInADeadSpan(t *testing.T) {
	s := openTest(t, t.TempDir())
	writeNames(t, s, 0, 100, 5)
	r := bothOrders()[0]
	learn(t, s, Learning{KeyRange: r})
	b := s.NewBatch()
	defer b.Discard()
	b.Set(AppendCurrent(nil, numberedName(50)), nil)
	live := 0
	must(t, b.WalkLive(r.Lo, r.Hi, 9, func(_, value []byte) (Visit, error) {
		if len(value) == 0 {
			live++
		}
		return Visit{}, nil
	}))
	if live != 1 {
		t.Errorf("the batch sees %d live names, want 1", live)
	}
}

// A write of a deleted name does not touch its entry in the name index.
func TestBatchSeesTheNameOfItsWriteInADeadSpan(t *testing.T) {
	s := openTest(t, t.TempDir())
	writeNames(t, s, 0, 100, 5)
	r := bothOrders()[1]
	learn(t, s, Learning{KeyRange: r})
	for written, want := range map[int]bool{50: true, 500: false} {
		b, seen := s.NewBatch(), false
		b.Set(AppendCurrent(nil, numberedName(written)), nil)
		must(t, b.WalkLive(r.Lo, AppendName(nil, numberedName(100)), 9, func(key, _ []byte) (Visit, error) {
			seen = seen || bytes.Equal(key, AppendName(nil, numberedName(50)))
			return Visit{}, nil
		}))
		b.Discard()
		if seen != want {
			t.Errorf("after a write of name %d, the walk visits name 50: %t, want %t", written, seen, want)
		}
	}
}

func TestDeadListKeepsTheLargestSpans(t *testing.T) {
	var l deadList
	for i := range 2 * deadListBytesMax / deadSpanBytes {
		l = append(l, &deadSpan{lo: number(uint64(2 * i)), hi: number(uint64(2*i + 1)), rows: float64(30 + i%100/99*1000)})
	}
	l, dropped := l.shrink()
	if len(l)*l[0].bytes() > deadListBytesMax || dropped == 0 || l.holding(number(2*99)) == nil {
		t.Errorf("%d spans remain and %.0f rows were dropped", len(l), dropped)
	}
}

func TestDeadSpansSurviveACleanRestart(t *testing.T) {
	const names = 500
	dir := t.TempDir()
	path := filepath.Join(dir, deadSpansFile)
	s := openTest(t, dir)
	// restart replaces the file if content is not nil, and returns what Close has saved.
	restart := func(content []byte) []byte {
		must(t, s.Close())
		saved, _ := os.ReadFile(path)
		if content != nil {
			must(t, os.WriteFile(path, content, 0o600))
		}
		s = openTest(t, dir)
		return saved
	}
	check := func(live int, skips bool) {
		t.Helper()
		snap := s.Snapshot()
		defer snap.Close()
		for _, r := range bothOrders() {
			if now, past := visible(t, snap, r, 5, true), visible(t, snap, r, 4, true); len(now) != live || len(past) != names {
				t.Errorf("kind %c has %d names now and %d before, want %d and %d", r.Lo[0], len(now), len(past), live, names)
			}
			if rows := rowsStepped(t, s, r); (rows < names/2) != skips {
				t.Errorf("a scan of kind %c steps over %d of %d rows", r.Lo[0], rows, names)
			}
		}
	}
	writeNames(t, s, 0, names, 5)
	for _, r := range bothOrders() {
		learn(t, s, Learning{KeyRange: r})
	}
	writeNames(t, s, 100, 101, 0) // a hole
	saved := restart(nil)
	check(1, true)

	damaged := slices.Clone(saved)
	damaged[len(damaged)/2]++
	restart(damaged)
	check(1, false)

	// A build that does not know the file writes to the store and leaves the file in place.
	writeNames(t, s, 200, 201, 0)
	restart(saved)
	check(2, false)
}
