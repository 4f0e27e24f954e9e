package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/codec"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
)

// holdFlush flushes the buffer, then blocks further flushes until resume.
func holdFlush(t *testing.T, s *Store) (resume func()) {
	t.Helper()
	must(t, s.buffer.flush())
	s.commits.lock()
	resume = sync.OnceFunc(s.commits.unlock)
	t.Cleanup(resume) // before the store is closed
	return resume
}

// freezeHeld freezes the active table while flushes are blocked.
func freezeHeld(s *Store) {
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	s.buffer.freeze()
}

// Readers see the newest write of each key, whether it is active, frozen or in Badger, and a
// snapshot does not change.
func TestReadThroughAllLayers(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "a", "1", "b", "1", "c", "1", "d", "1", "e", "1")
	resume := holdFlush(t, s)
	set(t, s, "b", "2", "c", "2", "d", "2", "dx", "2")
	del(t, s, "e")
	freezeHeld(s)
	set(t, s, "c", "3", "e", "3", "dy", "3")
	del(t, s, "d")
	want := map[string]string{"a": "1", "b": "2", "c": "3", "e": "3", "dx": "2", "dy": "3"}
	v := s.Snapshot()
	defer v.Close()
	check := func() {
		t.Helper()
		for _, reverse := range []bool{false, true} {
			checkScan(t, v.Scan, want, []byte("a"), []byte("f"), reverse, false, 100)
			checkScan(t, v.Scan, want, []byte("b"), []byte("e"), reverse, false, 100)
		}
		for _, k := range []string{"a", "b", "c", "d", "e", "dx", "dy"} {
			value, ok, err := v.Get([]byte(k))
			if must(t, err); string(value) != want[k] || ok != (want[k] != "") {
				t.Errorf("%s is %q, %t", k, value, ok)
			}
		}
	}
	check()
	for _, k := range []string{"a", "b", "c", "d", "e", "dx", "dy"} { // A read of the latest state takes no view.
		if value, ok, err := s.Get([]byte(k)); err != nil || string(value) != want[k] || ok != (want[k] != "") {
			t.Errorf("the latest %s is %q, %t: %v", k, value, ok, err)
		}
	}
	set(t, s, "a", "4", "d", "4")
	resume()
	must(t, s.buffer.flush())
	check()
	if got := get(t, s, "d"); got != "4" {
		t.Error(got)
	}
}

func del(t *testing.T, s *Store, key string) {
	t.Helper()
	b := s.NewBatch()
	b.Delete([]byte(key))
	must(t, b.Commit())
}

// A finished flush has released the previous base, so compaction can drop deleted keys.
func TestFlushReleasesBase(t *testing.T) {
	s := mustOpen(t, testOptions(disktest.Dir(t)))
	defer s.Close()
	for i := range 3000 {
		b := s.NewBatch()
		b.Set([]byte("k"), fmt.Append(nil, i))
		must(t, b.Commit())
		old := s.buffer.base // only a flush changes it, and none is running
		must(t, s.buffer.flush())
		if n := old.refs.Load(); n != 0 {
			t.Fatalf("after flush %d the transaction from before it is held %d times", i, n)
		}
	}
}

// Shadowed writes do not count towards a flush.
func TestReplacedWritesNeedNoFlush(t *testing.T) {
	s := mustOpen(t, testOptions(disktest.Dir(t)))
	defer s.Close()
	for range 10 * s.limits.batchBytes / 1000 {
		b := s.NewBatch()
		b.Set([]byte("k"), make([]byte, 1000))
		must(t, b.Commit())
		b = s.NewBatch()
		b.Delete([]byte("k"))
		must(t, b.Commit())
	}
	if n := s.buffer.frozenCount; n > 0 {
		t.Errorf("%d flushes for one key", n)
	}
}

// While a flush is blocked, commits continue until the active table is full, then wait for the
// flush or a fatal error.
func TestCommitsWaitForTheFlush(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, fault := range []bool{false, true} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			s := mustOpen(t, testOptions(dir))
			resume := holdFlush(t, s)
			h, committed, ended := workload{keys: 1000, valueBytes: 1000}, 0, make(chan error)
			go func() {
				var err error
				for committed < 5000 && err == nil {
					if err = h.commit(s, uint64(committed+1)); err == nil {
						committed++
					}
				}
				ended <- err
			}()
			synctest.Wait()
			if p := s.buffer; p.frozen == nil || p.active.bytes > s.limits.batchBytes || p.active.bytes < s.limits.batchBytes*9/10 {
				t.Errorf("frozen %v, %d bytes wait, limit %d", p.frozen != nil, p.active.bytes, s.limits.batchBytes)
			}
			if fault {
				_ = s.fatal.raise(errors.New("cause"))
				if err := <-ended; err == nil {
					t.Error("a commit was taken after the fault")
				}
				resume()
				_ = s.Close()
				return
			}
			resume()
			must(t, <-ended)
			if n, err := h.check(s); n != 5000 || err != nil {
				t.Error(n, err)
			}
			must(t, s.Close())
		})
	}
}

// A flush reaches Badger in key order; see badgerx.SetInOrder.
func TestFlushIsInOrder(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	for n := range uint64(30) {
		must(t, crashWorkload.commit(s, n+1))
	}
	must(t, s.buffer.flush())
	live := copyDir(t, dir)
	must(t, s.Close())
	var keys [][]byte
	path, starts, _ := tail(t, live)
	b, err := os.ReadFile(path)
	must(t, err)
	for _, at := range starts {
		d := codec.NewDecoder(b[at+2:])
		keyBytes, valueBytes, _ := d.Uint(), d.Uint(), d.Uint()
		if key := d.Rest()[:keyBytes-8]; key[0] == 'k' && valueBytes > 0 {
			keys = append(keys, key)
		}
	}
	if len(keys) < 100 || !slices.IsSortedFunc(keys, bytes.Compare) {
		t.Errorf("%d keys, in order: %t", len(keys), slices.IsSortedFunc(keys, bytes.Compare))
	}
}

// Close completes a flush in progress and flushes later commits.
func TestCloseFlushes(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	resume := holdFlush(t, s)
	set(t, s, "a", "1")
	freezeHeld(s)
	set(t, s, "b", "2")
	closed := make(chan error)
	go func() { closed <- s.Close() }()
	resume()
	must(t, <-closed)
	s = openTest(t, dir)
	if get(t, s, "a") != "1" || get(t, s, "b") != "2" {
		t.Error("what was committed is gone")
	}
}

// A transaction that started before a flush does not replace a newer base.
func TestBaseNeverRegresses(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "a", "1")
	must(t, s.buffer.flush())
	early, err := s.readTxn()
	must(t, err)
	set(t, s, "a", "2")
	must(t, s.buffer.flush())
	s.buffer.mu.Lock()
	s.buffer.adopt(early)
	s.buffer.mu.Unlock()
	if got := get(t, s, "a"); got != "2" {
		t.Error(got)
	}
}
