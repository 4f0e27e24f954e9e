package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
)

const testChunkBytes = 8000

func numberedChunk(i int) (key, value []byte) {
	return fmt.Appendf(nil, "b%06d", i), bytes.Repeat(number(uint64(i)), testChunkBytes/8)
}

// putChunks writes the numbered chunks [from, to).
func putChunks(t *testing.T, s *Store, from, to int) {
	for i := from; i < to; i++ {
		b := s.NewBatch()
		b.Set(numberedChunk(i))
		must(t, b.Commit())
	}
	must(t, s.Checkpoint(nil))
}

// keepChunks deletes all but some of the first n numbered chunks, waits, and checks the rest. It returns their size.
func keepChunks(t *testing.T, s *Store, n int, keep func(int) bool) (live int64) {
	t.Helper()
	b := s.NewBatch()
	for i := range n {
		if key, _ := numberedChunk(i); !keep(i) {
			b.Delete(key)
		}
	}
	must(t, b.Commit())
	time.Sleep(20 * time.Second)
	for i := range n {
		key, want := numberedChunk(i)
		value, ok, err := s.Get(key)
		if err != nil || ok != keep(i) || ok && !bytes.Equal(value, want) {
			t.Fatalf("chunk %d has %d bytes: %v", i, len(value), err)
		}
		live += int64(len(value))
	}
	return live
}

// openValueFiles returns how many mappings of a directory's value files the process has.
func openValueFiles(t *testing.T, dir string) (n int) {
	mappings, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Skip(err)
	}
	for line := range strings.Lines(string(mappings)) {
		if strings.Contains(line, dir+"/") && strings.Contains(line, ".val") {
			n++
		}
	}
	return n
}

func TestSpaceOfChunksComesBack(t *testing.T) {
	// A file is full at 33 chunks, and its last flush may add 19.
	const chunks, fileChunksMax = 1000, 52
	for name, c := range map[string]struct {
		keep func(int) bool
		// room is the free space after the chunks were written. garbageMax bounds the garbage that is left, in chunks.
		room, garbageMax int64
		moves            bool
	}{
		"the oldest are deleted":              {func(i int) bool { return i >= 600 }, 100 * testMemTable, fileChunksMax, false},
		"all are deleted":                     {func(int) bool { return false }, 100 * testMemTable, 0, false},
		"a few live in each file":             {func(i int) bool { return i%20 == 0 }, 100 * testMemTable, 66, true},
		"every third is deleted":              {func(i int) bool { return i%3 != 0 }, 100 * testMemTable, 222, true},
		"a tenth is not worth moving":         {func(i int) bool { return i%10 != 0 }, 100 * testMemTable, 100, false},
		"a tenth on a nearly full disk":       {func(i int) bool { return i%10 != 0 }, 2 * testMemTable, 66, true},
		"a few in each on a nearly full disk": {func(i int) bool { return i%20 == 0 }, testMemTable / 2, 66, true},
		"the oldest on a full disk":           {func(i int) bool { return i >= 600 }, testMemTable / 4, fileChunksMax, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := &fakeDisk{dir: disktest.Dir(t)}
			synctest.Test(t, func(t *testing.T) {
				d.size.Store(100 * testMemTable)
				s := mustOpen(t, atVersion11(d.options()))
				defer s.Close()
				putChunks(t, s, 0, chunks)
				before, _ := valueFilesIn(t, d.dir)
				d.size.Store(d.used() + c.room)
				live := keepChunks(t, s, chunks, c.keep)
				after, size := valueFilesIn(t, d.dir)
				moved := slices.ContainsFunc(after, func(path string) bool { return !slices.Contains(before, path) })
				if size-live > c.garbageMax*testChunkBytes || moved != c.moves {
					t.Errorf("%d live bytes take %d; chunks were moved: %t", live, size, moved)
				}
				if open := openValueFiles(t, d.dir); open != len(after) {
					t.Errorf("%d files are open, and %d exist", open, len(after))
				}
				d.size.Store(100 * testMemTable)
			})
		})
	}
}

// The count of deletions does not outlast the process, so the first round does not depend on it.
func TestGarbageOfEarlierRunIsCollected(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		commitChunks(t, s, 1, 400)
		must(t, s.Close())
		_, before := valueFilesIn(t, s.dir)
		s = mustOpen(t, testOptions(s.dir))
		defer s.Close()
		time.Sleep(10 * time.Second)
		requireChunks(t, s, 400)
		if _, after := valueFilesIn(t, s.dir); after > before/2 {
			t.Errorf("%d of %d bytes are left", after, before)
		}
	})
}

// The collector does not scan for new chunks, nor for a few deletions, even if one chunk is far larger than the deleted ones.
func TestCollectorRests(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		putChunks(t, s, 0, 300)
		keepChunks(t, s, 300, func(i int) bool { return i%2 == 0 })
		before := s.RowsScanned()
		putChunks(t, s, 300, 900)
		set(t, s, "b-large", string(make([]byte, 10*testChunkBytes)))
		must(t, s.Checkpoint(nil))
		b := s.NewBatch()
		for i := 300; i < 360; i++ {
			key, _ := numberedChunk(i)
			b.Delete(key)
		}
		must(t, b.Commit())
		time.Sleep(30 * time.Second)
		if rows := s.RowsScanned() - before; rows > 0 {
			t.Errorf("the collector has scanned %d rows", rows)
		}
	})
}

// Chunks that are flushed during a scan count once in the new sample, whether the scan has passed their keys or not.
func TestSampleBesideAScan(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		synctest.Wait()
		b := s.NewBatch()
		for i := range 1500 { // These make the scan pause before it reaches the numbered chunks.
			b.Set(fmt.Appendf(nil, "b.%04d", i), make([]byte, 70))
		}
		must(t, b.Commit())
		putChunks(t, s, 0, 100)
		var scan sync.WaitGroup
		scan.Go(func() { must(t, newCollector(s).round()) })
		synctest.Wait()
		for i := range 100 {
			set(t, s, fmt.Sprint("b-", i), string(make([]byte, testChunkBytes)))
		}
		putChunks(t, s, 100, 200)
		scan.Wait()
		sampled := s.buffer.values.sample.pending
		for _, span := range s.buffer.values.sample.spans() {
			sampled += span.Bytes
		}
		if sampled != 300*testChunkBytes {
			t.Errorf("the sample has %d bytes, want %d", sampled, 300*testChunkBytes)
		}
	})
}

// Each run of the process begins a file.
func TestSmallValueFilesAreJoined(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		const runs = smallFilesMax + 2
		for i := range runs {
			s := mustOpen(t, atVersion11(testOptions(dir)))
			keepChunks(t, s, i, func(int) bool { return true })
			putChunks(t, s, i, i+1)
			must(t, s.Close())
		}
		if paths, bytes := valueFilesIn(t, dir); len(paths) != 3 || bytes != runs*testChunkBytes || openValueFiles(t, dir) > 0 {
			t.Errorf("%d files have %d bytes, and %d are open", len(paths), bytes, openValueFiles(t, dir))
		}
	})
}

func TestSnapshotOutlivesValueFiles(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		putChunks(t, s, 0, 100)
		v := s.Snapshot()
		keepChunks(t, s, 100, func(int) bool { return false })
		key, want := numberedChunk(7)
		paths, _ := valueFilesIn(t, s.dir)
		if value, _, err := v.Get(key); !bytes.Equal(value, want) || len(paths) > 0 {
			t.Errorf("with %d files, the snapshot reads %d bytes: %v", len(paths), len(value), err)
		}
		v.Close()
		if open := openValueFiles(t, s.dir); open > 0 {
			t.Errorf("%d files are still open", open)
		}
	})
}

// A move does not undo a write or a deletion that was flushed after its scan.
func TestMoveLosesToAFlush(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		commitChunks(t, s, 1, 10)
		must(t, s.buffer.flush())
		raced := false
		s.history.fileDir.Sync = func(*os.File) error {
			if raced {
				return nil
			}
			raced = true
			commitChunks(t, s, 11, 60)
			return s.buffer.flush()
		}
		must(t, newCollector(s).free(s.buffer.files.ValueFiles()))
		requireChunks(t, s, 60)
		if !raced {
			t.Error("nothing was moved")
		}
	})
}

// Readers stop using a file before the collector removes it, and not only at the next flush.
func TestMoveShowsItsPointers(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		putChunks(t, s, 0, 1)
		key, value := numberedChunk(0)
		pointer := func() []byte {
			p, _, err := s.getBase(s.buffer.base, key)
			must(t, err)
			return p
		}
		old := pointer()
		must(t, newCollector(s).move([]movedChunk{{key, old, value}}))
		if bytes.Equal(pointer(), old) || get(t, s, string(key)) != string(value) {
			t.Errorf("the pointer is %x, and was %x", pointer(), old)
		}
	})
}

// Readers always find a prefix of the commits while flushes and rounds run beside them.
func TestCollectorBesideCommitsAndReads(t *testing.T) {
	longtest.SkipIfShort(t)
	withValueStore(t, func(t *testing.T, s *Store) {
		const batches = 1500
		var reader sync.WaitGroup
		reader.Go(func() {
			for n := uint64(0); n < batches; time.Sleep(50 * time.Millisecond) {
				var err error
				n, err = chunkWorkload.check(s)
				_, _, latest := s.Get(chunkWorkload.key(n))
				if err != nil || latest != nil {
					t.Error(errors.Join(err, latest))
					return
				}
			}
		})
		for n := uint64(1); n <= batches; n++ {
			must(t, chunkWorkload.commitThrough(s, n))
			time.Sleep(5 * time.Millisecond)
		}
		reader.Wait()
		if bytes := s.buffer.values.bytes(); bytes > batches*6*1100/3 {
			t.Errorf("the value files have %d bytes", bytes)
		}
	})
}
