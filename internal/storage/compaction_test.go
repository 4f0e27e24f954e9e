package storage

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
)

// fillAndDelete writes values and then deletes nearly all, so that tombstones and values are in
// different tables.
func fillAndDelete(t *testing.T, s *Store, n int) {
	t.Helper()
	value := make([]byte, 10_000) // large, so that all tombstones fit in one memtable
	for pass := range 2 {
		for i := 0; i < n; i += 10 {
			b := s.NewBatch()
			for k := i; k < i+10; k++ {
				if key := fmt.Appendf(nil, "k%07d", k*7919%n); pass == 0 {
					b.Set(key, value)
				} else if k%100 != 0 {
					b.Delete(key)
				}
			}
			must(t, b.Commit())
		}
	}
}

func forceAndWait(t *testing.T, s *Store) {
	t.Helper()
	if !s.ForceCompaction() {
		t.Fatal("nothing was begun")
	}
	s.compactor.running.lock()
	s.compactor.running.unlock()
}

// The first compaction carries the deleted values into the last level, and no later write falls into their tables.
func TestForcedCompactionIsRepeatedAfterASnapshot(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := openTest(t, dir)
		const n, bytes = 1000, 1000 * 10_000
		old := s.Snapshot()
		fillAndDelete(t, s, n)
		forceAndWait(t, s)
		tables := func() (ids []uint64) {
			for _, table := range s.db.Tables() {
				ids = append(ids, table.ID)
			}
			return ids
		}
		before := tables()
		time.Sleep(10 * time.Second)
		if size, _ := s.Size(); size < bytes || !slices.Equal(tables(), before) {
			t.Errorf("beside the snapshot, the store has %d bytes, and the tables %v became %v", size, before, tables())
		}
		old.Close()
		time.Sleep(10 * time.Second)
		if size, _ := s.Size(); size > bytes/4 || s.compactor.repeatAt.Load() != 0 {
			t.Errorf("after the snapshot, %d of %d bytes are left", size, bytes)
		}
	})
}

// A forced compaction frees the space of deleted keys and keeps the others.
func TestForcedCompaction(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, memtable := range map[string]int64{"on several levels": testMemTable, "on the first level only": 8 * testMemTable} {
		t.Run(name, func(t *testing.T) { reclaim(t, memtable) })
	}
}

func reclaim(t *testing.T, memtable int64) {
	o := testOptions(disktest.Dir(t))
	o.MemTableBytes = memtable
	s := mustOpen(t, o)
	const n = 2000
	fillAndDelete(t, s, n)
	defer s.Close()
	forceAndWait(t, s)
	if left, err := s.Size(); err != nil || left > n*10_000/4 {
		t.Errorf("of %d bytes, all but a hundredth of which were deleted, %d are left: %v", n*10_000, left, err)
	}
	b := s.NewBatch()
	defer b.Discard()
	for k := range n {
		_, ok, err := b.Get(fmt.Appendf(nil, "k%07d", k*7919%n))
		must(t, err)
		if ok != (k%100 == 0) {
			t.Fatalf("key %d is there: %v", k, ok)
		}
	}
}

// Close does not wait for a long compaction. It makes all data durable and keeps the directory
// locked.
func TestCloseDuringCompaction(t *testing.T) {
	longtest.SkipIfShort(t)
	t.Parallel()
	o := testOptions(disktest.Dir(t))
	s := mustOpen(t, o)
	fillAndDelete(t, s, 1000)
	s.compactor.running.lock() // stands for a long compaction
	start := time.Now()
	if s.ForceCompaction() {
		t.Error("a second reclaim began")
	}
	if err := s.Close(); err != nil || time.Since(start) < compactionCloseWait {
		t.Errorf("closed after %v: %v", time.Since(start), err)
	}
	if s.ForceCompaction() {
		t.Error("a reclaim of a closed store")
	}
	if _, err := Open(o); !errors.Is(err, ErrInUse) {
		t.Errorf("opened again: %v", err)
	}
	crashed := o
	crashed.Dir = copyDuring(t, o.Dir) // Badger is still open and may delete flushed files
	crashed.BootID = "after a power cut"
	must(t, s.db.Close())
	must(t, s.lock.Close())
	for _, o := range []Options{o, crashed} {
		again := mustOpen(t, o)
		snap := again.Snapshot()
		left := 0
		must(t, snap.Scan([]byte("k"), []byte("l"), false, true, func(_, _ []byte) (bool, error) { left++; return true, nil }))
		snap.Close()
		if left != 10 {
			t.Errorf("%d keys are there", left)
		}
		must(t, again.Close())
	}
}
