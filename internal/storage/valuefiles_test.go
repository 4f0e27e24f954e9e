package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/internal/storage/history"
)

// chunkWorkload keeps about 400 KiB of chunks, and fills a value file with 40 batches.
var chunkWorkload = workload{keys: 400, valueBytes: 1100, chunks: true}

func atVersion11(o Options) Options {
	o.Version = func() op.ClusterVersion { return op.V11 }
	return o
}

// withValueStore runs a test in virtual time, on a store that uses value files.
func withValueStore(t *testing.T, test func(t *testing.T, s *Store)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, atVersion11(testOptions(dir)))
		defer s.Close()
		test(t, s)
	})
}

func commitChunks(t *testing.T, s *Store, from, to uint64) {
	t.Helper()
	for n := from; n <= to; n++ {
		must(t, chunkWorkload.commit(s, n))
	}
}

func requireChunks(t *testing.T, s *Store, want uint64) {
	t.Helper()
	if n, err := chunkWorkload.check(s); n != want || err != nil {
		t.Fatalf("at batch %d, want %d: %v", n, want, err)
	}
}

// valueFilesIn returns the paths and the total size of the value files.
func valueFilesIn(t *testing.T, dir string) (paths []string, bytes int64) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*"+history.ValueSuffix))
	must(t, err)
	for _, path := range paths {
		info, err := os.Stat(path)
		must(t, err)
		bytes += info.Size()
	}
	return paths, bytes
}

// chunkDir returns the directory of a closed store with 60 batches in two value files.
func chunkDir(t *testing.T) string {
	dir := disktest.Dir(t)
	for _, first := range []uint64{1, 31} {
		s := mustOpen(t, atVersion11(testOptions(dir)))
		commitChunks(t, s, first, first+29)
		must(t, s.Close())
	}
	return dir
}

// The previous release can open the store until the data directory is pinned. Its chunks then stay where they are.
func TestValueFormatFollowsTheVersion(t *testing.T) {
	var version atomic.Uint32
	o := testOptions(disktest.Dir(t))
	o.Version = func() op.ClusterVersion { return op.ClusterVersion(version.Load()) }
	o.InCollection = func(op.Space, []byte) bool { return true }
	s := mustOpen(t, o)
	for i, c := range []struct {
		version op.ClusterVersion
		format  int
	}{{op.V10, historyFormat}, {op.V11, valueFormat}, {op.V10, valueFormat}} {
		version.Store(uint32(c.version))
		_, valuesBefore := valueFilesIn(t, o.Dir)
		historyBefore, first := s.buffer.files.Bytes(), uint64(10*i+1)
		commitChunks(t, s, first, first+9)
		b := s.NewBatch()
		for n := range uint64(20) {
			b.Set(filedVersion(20*first + n))
		}
		must(t, errors.Join(b.Commit(), s.Close()))
		s = mustOpen(t, o)
		requireChunks(t, s, first+9)
		_, values := valueFilesIn(t, o.Dir)
		separated, packed := values > valuesBefore, s.buffer.files.Bytes()-historyBefore < 20*800/2
		if format, _ := readFormat(o.Dir); format != c.format || separated != (format == valueFormat) || packed != separated {
			t.Errorf("step %d: format %d, value files %t, packs %t", i, format, separated, packed)
		}
	}
	must(t, s.Close())
}

// Each kind of reader gets the chunks, and Badger gets only their pointers.
func TestReadersOfValueFiles(t *testing.T) {
	s := openTest(t, chunkDir(t))
	requireChunks(t, s, 60)
	if tables, err := s.treeBytes(); tables > s.buffer.values.bytes()/8 || err != nil {
		t.Errorf("the tables have %d bytes, and the value files %d: %v", tables, s.buffer.values.bytes(), err)
	}
	b := s.NewBatch()
	defer b.Discard()
	want, rows := chunkWorkload.state(60), 0
	must(t, b.Scan(chunkPrefix, PrefixEnd(nil, chunkPrefix), true, false, func(key, value []byte) (bool, error) {
		rows++
		inBatch, _, batchErr := b.Get(key)
		inStore, _, err := s.Get(key)
		if wanted := chunkWorkload.value(want[string(key)]); !bytes.Equal(value, wanted) || !bytes.Equal(inBatch, wanted) || !bytes.Equal(inStore, wanted) {
			t.Errorf("%s has %d, %d and %d bytes", key, len(value), len(inBatch), len(inStore))
		}
		return true, errors.Join(batchErr, err)
	}))
	if rows != len(want) {
		t.Errorf("the scan has %d rows, want %d", rows, len(want))
	}
}

func TestChunkCannotImitateAPointer(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	lookalike := bytes.Repeat([]byte("p"), 21)
	set(t, s, "key", string(lookalike))
	b := s.NewBatch()
	b.Set(chunkWorkload.key(1), lookalike)
	if err := b.Commit(); !errors.Is(err, ErrBadEntry) || s.Checkpoint(nil) != nil || get(t, s, "key") != string(lookalike) {
		t.Errorf("the commit returned %v", err)
	}
}

// The batch with the most keys, and the one with the most bytes, still fit in Badger with the records of two files.
func TestLargestBatchWithChunk(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		for i, fill := range []func(*Batch){
			func(b *Batch) {
				for b.Len() < s.limits.batchKeys {
					b.Set(fmt.Append(nil, b.Len()), nil)
				}
			},
			func(b *Batch) {
				b.Set([]byte("a"), make([]byte, s.limits.valueBytes))
				b.Set([]byte("c"), nil)
				b.Set([]byte("c"), make([]byte, s.MaxBatchBytes()-b.Bytes()))
			},
		} {
			b := s.NewBatch()
			b.Set(filedVersion(uint64(i + 1)))
			b.Set(chunkWorkload.key(1), make([]byte, separatedBytesMin))
			fill(b)
			must(t, errors.Join(b.Commit(), s.Checkpoint(nil)))
		}
	})
}

// syncedLengths simulates a disk that keeps only the synced part of each value file.
type syncedLengths struct{ sync.Map }

func (d *syncedLengths) sync(f *os.File) error {
	info, err := f.Stat()
	if err == nil {
		d.Store(info.Name(), info.Size())
	}
	return err
}

// cut returns the number of batches that a power failure leaves of an idle store. The lost parts of the value files read as zeros.
func (d *syncedLengths) cut(t *testing.T, s *Store, boot string) (uint64, error) {
	o := testOptions(copyDir(t, s.dir))
	o.BootID = boot
	paths, _ := valueFilesIn(t, o.Dir)
	for _, path := range paths {
		synced, _ := d.LoadOrStore(filepath.Base(path), int64(0))
		content, err := os.ReadFile(path)
		must(t, err)
		clear(content[synced.(int64):])
		must(t, os.WriteFile(path, content, 0o600))
	}
	after, err := Open(o)
	if err != nil {
		return 0, err
	}
	defer after.Close()
	return chunkWorkload.check(after)
}

// The owner takes one checkpoint, so only the collector's own protect the chunks that it moves. With the boot ID unchanged,
// Badger keeps all its pointers, as it may in a power failure if it has just flushed a memtable.
func TestPowerCutKeepsChunks(t *testing.T) {
	for _, syncs := range []bool{true, false} {
		withValueStore(t, func(t *testing.T, s *Store) {
			var disk syncedLengths
			if syncs {
				s.history.fileDir.Sync = disk.sync
			}
			commitChunks(t, s, 1, 50)
			must(t, s.Checkpoint(nil))
			first, _ := valueFilesIn(t, s.dir)
			var failed error
			for n := uint64(100); n <= 400; n += 50 {
				commitChunks(t, s, n-49, n)
				for _, wait := range []time.Duration{0, valueCheckInterval + 5*time.Millisecond, valueCheckInterval} {
					time.Sleep(wait)
					synctest.Wait()
					at, err := disk.cut(t, s, fmt.Sprint("boot-", 1+n/50%2))
					if err == nil && at < 50 {
						t.Errorf("after %d batches, the cut leaves %d", n, at)
					}
					failed = errors.Join(failed, err)
				}
			}
			if syncs && failed != nil || !syncs && !isDamage(failed) {
				t.Errorf("with syncs %t, the cuts give %v", syncs, failed)
			}
			if _, err := os.Stat(first[0]); err == nil {
				t.Error("the collector has not removed the first file")
			}
		})
	}
}

// A crash after the sync of a value file, and before Badger's transaction, leaves no trace.
func TestOpenRemovesUnlistedValues(t *testing.T) {
	dir := chunkDir(t)
	paths, size := valueFilesIn(t, dir)
	must(t, os.Truncate(paths[1], 1<<20))
	must(t, os.WriteFile(filepath.Join(dir, "00000099"+history.ValueSuffix), []byte("unlisted"), 0o600))
	requireChunks(t, openTest(t, dir), 60)
	if now, bytes := valueFilesIn(t, dir); len(now) != len(paths) || bytes != size {
		t.Errorf("%d files with %d bytes are left, want %d with %d", len(now), bytes, len(paths), size)
	}
}

// A failed sync stops the store, and no pointer leads to what it should have written.
func TestFailedSyncOfValueFile(t *testing.T) {
	for name, fail := range map[string]func(*Store) error{
		"in a flush": func(s *Store) error { return errors.Join(chunkWorkload.commit(s, 201), s.Checkpoint(nil)) },
		"in a move":  func(s *Store) error { time.Sleep(time.Minute); return s.FatalError() },
	} {
		t.Run(name, func(t *testing.T) {
			withValueStore(t, func(t *testing.T, s *Store) {
				var disk syncedLengths
				var broken atomic.Bool
				s.history.fileDir.Sync = func(f *os.File) error {
					if broken.Load() {
						return syscall.EIO
					}
					return disk.sync(f)
				}
				commitChunks(t, s, 1, 200)
				must(t, s.Checkpoint(nil))
				broken.Store(true)
				if err := fail(s); !errors.Is(err, syscall.EIO) || isDamage(err) {
					t.Errorf("the error is %v", err)
				}
				if at, err := disk.cut(t, s, "boot-1"); at != 200 || err != nil {
					t.Errorf("the store opens at batch %d: %v", at, err)
				}
			})
		})
	}
}

// If another program fills the disk, a flush repeats its write until it succeeds. The failed attempts leave nothing behind.
func TestValueFileWaitsForSpace(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		refusals := 0
		s.history.fileDir.Sync = func(*os.File) error {
			if refusals++; refusals%3 != 0 {
				return syscall.ENOSPC
			}
			return nil
		}
		for n := uint64(1); n <= 2; n++ { // in a new file, and at the end of one
			commitChunks(t, s, n, n)
			must(t, s.Checkpoint(nil))
		}
		requireChunks(t, s, 2)
		if paths, bytes := valueFilesIn(t, s.dir); len(paths) != 1 || bytes != s.buffer.values.bytes() || refusals != 6 {
			t.Errorf("%d syncs have left %d files with %d bytes, of which %d are listed", refusals, len(paths), bytes, s.buffer.values.bytes())
		}
	})
}

func TestValueFileClaimsItsSpace(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(100 * testMemTable)
		s := mustOpen(t, atVersion11(d.options()))
		defer s.Close()
		must(t, errors.Join(chunkWorkload.commit(s, 1), s.Checkpoint(nil)))
		_, before := valueFilesIn(t, d.dir)
		d.size.Store(d.used() + smallFilesBytes + 10_000)
		commitChunks(t, s, 2, 25)
		time.Sleep(5 * time.Second)
		if _, now := valueFilesIn(t, d.dir); now != before {
			t.Errorf("%d bytes were written to a full disk", now-before)
		}
		d.size.Store(100 * testMemTable)
		must(t, s.Checkpoint(nil))
		requireChunks(t, s, 25)
	})
}

func TestDamagedValueFile(t *testing.T) {
	dir := chunkDir(t)
	paths, _ := valueFilesIn(t, dir)
	name := filepath.Base(paths[1]) // The last chunk of this file is live.
	info, err := os.Stat(paths[1])
	must(t, err)
	flipLast := func(t *testing.T, path string) { damageInPlace(t, path, info.Size()-1) }
	truncate := func(t *testing.T, path string) { must(t, os.Truncate(path, info.Size()-10_000)) }
	remove := func(t *testing.T, path string) { must(t, os.Remove(path)) }
	scan := func(s *Store) error {
		v := s.Snapshot()
		defer v.Close()
		return v.Scan(nil, nil, false, false, func(_, _ []byte) (bool, error) { return true, nil })
	}
	getAll := func(s *Store) (err error) {
		for i := uint64(0); i < uint64(chunkWorkload.keys) && err == nil; i++ {
			_, _, err = s.Get(chunkWorkload.key(i))
		}
		return err
	}
	scrub := func(s *Store) error { time.Sleep(2 * scrubPause); return s.FatalError() }
	move := func(s *Store) error { return newCollector(s).free(s.buffer.files.ValueFiles()) }
	for title, c := range map[string]struct {
		damage func(*testing.T, string)
		// find runs on a store that was opened before the damage. If it is nil, Open must find the damage.
		find func(*Store) error
	}{
		"flipped, scan": {flipLast, scan}, "flipped, get": {flipLast, getAll}, "flipped, scrub": {flipLast, scrub}, "flipped, move": {flipLast, move},
		"truncated, open": {truncate, nil}, "truncated, get": {truncate, getAll}, "truncated, scrub": {truncate, scrub},
		"missing, open": {remove, nil}, "missing, scrub": {remove, scrub},
	} {
		t.Run(title, func(t *testing.T) {
			for _, damaged := range []bool{false, true} {
				to := copyDir(t, dir)
				synctest.Test(t, func(t *testing.T) {
					if damaged && c.find == nil {
						c.damage(t, filepath.Join(to, name))
					}
					s, err := Open(testOptions(to))
					if err == nil {
						defer s.Close()
						time.Sleep(valueCheckInterval / 2)
					}
					if err == nil && c.find != nil {
						if damaged {
							c.damage(t, filepath.Join(to, name))
						}
						err = c.find(s)
						if recorded := readDamaged(to) != nil; recorded != damaged {
							t.Errorf("the directory records damage: %t", recorded)
						}
					}
					damage, found := errors.AsType[*DamagedError](err)
					if damaged && (!found || damage.File != name) || !damaged && err != nil {
						t.Errorf("with damage %t, the error is %v", damaged, err)
					}
				})
			}
		})
	}
}

// The scrub reads only the listed part of a file, which a flush may be extending.
func TestScrubOfGrowingValueFile(t *testing.T) {
	withValueStore(t, func(t *testing.T, s *Store) {
		for n := uint64(1); n <= 2; n++ {
			must(t, chunkWorkload.commitThrough(s, n))
		}
		paths, size := valueFilesIn(t, s.dir)
		must(t, os.Truncate(paths[0], size+100))
		time.Sleep(2 * scrubPause)
		must(t, s.FatalError())
	})
}

// A flush pauses between its pieces only while the buffer has room for the commits that follow it.
func TestFlushOfChunksIsPaced(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		o := atVersion11(testOptions(dir))
		o.MemTableBytes = 16 << 20
		s := mustOpen(t, o)
		defer s.Close()
		const chunkBytes, perFlush = 64 << 10, 29
		written := 0
		write := func(chunks int) time.Duration {
			began := time.Now()
			for range chunks {
				written++
				set(t, s, fmt.Sprint("b", written), string(make([]byte, chunkBytes)))
			}
			return time.Since(began)
		}
		write(perFlush)
		began := time.Now()
		must(t, s.buffer.flush())
		if took, want := time.Since(began), pacedTime((perFlush-1)*chunkBytes); took != want {
			t.Errorf("a lone flush has taken %v, want %v", took, want)
		}
		if took, most := write(10*perFlush), 10*pacedTime(4*chunkBytes); took > most {
			t.Errorf("commits have waited %v for ten flushes, want at most %v", took, most)
		}
	})
}

// The size of a partition includes its chunks, wherever their pointers are. That still holds after a restart and after deletions.
func TestValueFilesAreCounted(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, atVersion11(testOptions(dir)))
		const chunkBytes = 10_000
		tag := "{" + slotZeroTag() + "}"
		key := func(i int) []byte { return AppendChunk(nil, op.Key(fmt.Appendf(nil, "%s%04d", tag, i)), 1, 0) }
		for n, i := range rand.New(rand.NewPCG(1, 1)).Perm(400) {
			set(t, s, string(key(i)), string(make([]byte, chunkBytes)))
			if n%10 == 9 { // The sample depends on where the flushes end, which the scheduler must not decide.
				must(t, s.buffer.flush())
			}
		}
		middle := op.Position{Name: []byte(tag + "0100")}
		require := func(when string, below, above int64) {
			t.Helper()
			must(t, s.buffer.flush())
			time.Sleep(time.Minute)
			spans, err := s.Spans()
			size, sizeErr := s.Size()
			must(t, errors.Join(err, sizeErr))
			var got [3]int64
			for _, span := range spans {
				got[0] += span.Share(op.Position{}, middle)
				got[1] += span.Share(middle, op.Position{Slot: 1})
				got[2] += span.Bytes
			}
			for i, want := range []int64{below * chunkBytes, above * chunkBytes, size} {
				if got[i] < want-25*chunkBytes || got[i] > want+25*chunkBytes || size < (below+above)*chunkBytes {
					t.Errorf("%s: estimate %d is %d, want %d; the size is %d", when, i, got[i], want, size)
				}
			}
		}
		require("after the flushes", 100, 300)
		must(t, s.Close())
		s = mustOpen(t, testOptions(dir))
		defer s.Close()
		require("after a restart", 100, 300)
		b := s.NewBatch()
		for i := 100; i < 400; i++ {
			b.Delete(key(i))
		}
		must(t, b.Commit())
		require("after the deletions", 100, 0)
	})
}

// A sample stays small, and keeps its total and its distribution.
func TestKeySample(t *testing.T) {
	var s keySample
	rnd, keys := rand.New(rand.NewPCG(2, 2)), 10*sampledKeysMax
	for range keys {
		s.add(append([]byte{byte(rnd.IntN(4) / 3)}, make([]byte, 300)...), 100, 100)
	}
	var bytes [2]int64
	for _, span := range s.spans() {
		bytes[span.First[0]] += span.Bytes
	}
	if len(s.points) >= sampledKeysMax || len(s.points[0].First) > sampledKeyBytes || bytes[0]+bytes[1]+s.pending != int64(100*keys) {
		t.Errorf("%d points stand for %v bytes", len(s.points), bytes)
	}
	if share := float64(bytes[1]) / float64(100*keys); share < 0.22 || share > 0.28 {
		t.Errorf("a quarter of the keys has %.2f of the bytes", share)
	}
}
