package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
)

// testMemTable is small, so that tests go through many memtables.
const testMemTable = 1 << 20

func testOptions(dir string) Options {
	return Options{Dir: dir, MemTableBytes: testMemTable, Logger: zerolog.Nop(), BootID: "boot-1"}
}

func mustOpen(t testing.TB, o Options) *Store {
	t.Helper()
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func openTest(t testing.TB, dir string) *Store {
	t.Helper()
	s := mustOpen(t, testOptions(dir))
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func set(t testing.TB, s *Store, kv ...string) {
	t.Helper()
	b := s.NewBatch()
	for i := 0; i < len(kv); i += 2 {
		b.Set([]byte(kv[i]), []byte(kv[i+1]))
	}
	must(t, b.Commit())
}

func get(t testing.TB, s *Store, key string) string {
	t.Helper()
	v := s.Snapshot()
	defer v.Close()
	value, ok, err := v.Get([]byte(key))
	must(t, err)
	if !ok {
		return "-"
	}
	return string(value)
}

func copyDir(t testing.TB, from string) string {
	t.Helper()
	to := disktest.Dir(t)
	entries, err := os.ReadDir(from)
	must(t, err)
	for _, e := range entries {
		copySparse(t, filepath.Join(from, e.Name()), filepath.Join(to, e.Name()))
	}
	return to
}

// copySparse copies a file without writing blocks of zeros: most of a *.mem is zeros.
func copySparse(t testing.TB, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	must(t, err)
	defer in.Close()
	out, err := os.Create(to)
	must(t, err)
	block, zeros, at := make([]byte, 64<<10), make([]byte, 64<<10), int64(0)
	for err == nil {
		var n int
		n, err = io.ReadFull(in, block)
		if !bytes.Equal(block[:n], zeros[:n]) {
			_, failed := out.WriteAt(block[:n], at)
			must(t, failed)
		}
		at += int64(n)
	}
	if err != io.EOF && err != io.ErrUnexpectedEOF {
		t.Fatal(err)
	}
	must(t, errors.Join(out.Truncate(at), out.Close()))
}

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// workload is a sequence of batches in which every prefix has a recognisable state. Batch n sets
// "seq" to n, writes a few keys with n in their values, and deletes some.
type workload struct {
	keys, valueBytes int
	// filed adds the writes of writeFiled.
	filed bool
	// chunks makes the keys those of chunks.
	chunks bool
}

func (h workload) prefix() []byte {
	if h.chunks {
		return chunkPrefix
	}
	return []byte("k")
}

func (h workload) key(i uint64) []byte {
	return fmt.Appendf(nil, "%s%06d", h.prefix(), i%uint64(h.keys))
}

// writes returns the keys that batch n sets and deletes.
func (h workload) writes(n uint64) (sets, deletes [][]byte) {
	x := n * 0x9E3779B97F4A7C15
	for i := range uint64(6) {
		sets = append(sets, h.key(x>>(i*8)))
	}
	return sets, [][]byte{h.key(x>>13 + 1), h.key(x>>29 + 3)}
}

func (h workload) value(n uint64) []byte {
	v := make([]byte, max(8, h.valueBytes))
	binary.BigEndian.PutUint64(v, n)
	for i := 8; i < len(v); i++ {
		v[i] = byte(n) + byte(i)
	}
	return v
}

func (h workload) commit(s *Store, n uint64) error {
	b := s.NewBatch()
	defer b.Discard()
	sets, deletes := h.writes(n)
	for _, k := range deletes {
		b.Delete(k)
	}
	for _, k := range sets {
		if h.chunks {
			b.Delete(k)
		}
		b.Set(k, h.value(n))
	}
	b.Set([]byte("seq"), number(n))
	if h.filed {
		writeFiled(b, n)
	}
	return b.Commit()
}

// commitThrough commits a batch and flushes it to Badger.
func (h workload) commitThrough(s *Store, n uint64) error {
	return errors.Join(h.commit(s, n), s.buffer.flush())
}

// states caches the results of state, because many copies of one store are checked.
var states sync.Map

type stateOf struct {
	workload
	n uint64
}

// state returns the content after batches 1 to n. The caller must not modify it.
func (h workload) state(n uint64) map[string]uint64 {
	if m, ok := states.Load(stateOf{h, n}); ok {
		return m.(map[string]uint64)
	}
	m := make(map[string]uint64)
	defer states.Store(stateOf{h, n}, m)
	for i := uint64(1); i <= n; i++ {
		sets, deletes := h.writes(i)
		for _, k := range deletes {
			delete(m, string(k))
		}
		for _, k := range sets {
			m[string(k)] = i
		}
	}
	return m
}

// check returns the number of batches that a store holds, or an error if its content is not a
// prefix.
func (h workload) check(s *Store) (uint64, error) {
	v := s.Snapshot()
	defer v.Close()
	var n uint64
	value, ok, err := v.Get([]byte("seq"))
	if err != nil {
		return 0, err
	}
	if ok {
		n = binary.BigEndian.Uint64(value)
	}
	if h.filed {
		if err := checkFiled(v, n); err != nil {
			return n, err
		}
	}
	want, found := h.state(n), 0
	err = v.Scan(h.prefix(), PrefixEnd(nil, h.prefix()), false, false, func(k, value []byte) (bool, error) {
		found++
		at, ok := want[string(k)]
		if !ok || string(value) != string(h.value(at)) {
			return false, &wrongError{fmt.Sprintf("at batch %d: key %s is wrong: wanted batch %d (%t)", n, k, at, ok)}
		}
		return true, nil
	})
	if err != nil {
		return n, err
	}
	if found != len(want) {
		return n, &wrongError{fmt.Sprintf("at batch %d: %d keys, wanted %d", n, found, len(want))}
	}
	for i := range h.keys {
		k := h.key(uint64(i))
		value, ok, err := v.Get(k)
		if err != nil {
			return n, err
		}
		at, exists := want[string(k)]
		if ok != exists || ok && string(value) != string(h.value(at)) {
			return n, &wrongError{fmt.Sprintf("at batch %d: reading %s gives %t, wanted %t", n, k, ok, exists)}
		}
	}
	return n, nil
}

// wrongError reports that a store returned wrong data without an error.
type wrongError struct{ text string }

func (e *wrongError) Error() string { return e.text }
