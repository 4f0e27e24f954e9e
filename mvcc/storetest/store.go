// Package storetest opens stores for tests and dumps their content as text. Only tests import it.
package storetest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// smallMemTableBytes is the size of memtables in most tests. Allocating one of the default size takes
// longer than they do. A batch must still hold one chunk of a value.
const smallMemTableBytes = 5 << 20

// largeBatches is set while a test that has called AllowLargeBatches runs.
var largeBatches bool

// AllowLargeBatches makes Open use memtables of the default size until the test ends. A batch may take
// 15% of a memtable. The test must not be parallel.
func AllowLargeBatches(t testing.TB) {
	before := largeBatches
	largeBatches = true
	t.Cleanup(func() { largeBatches = before })
}

// Open opens a store in a directory and closes it at the end of the test.
func Open(t testing.TB, dir string, tune ...func(*storage.Options)) *storage.Store {
	t.Helper()
	fault := func(err error) { t.Errorf("the store has a fault: %v", err) }
	options := storage.Options{Dir: dir, Logger: zerolog.Nop(), BootID: "boot", OnFatal: fault, Tombstone: mvcc.Tombstone,
		InCollection: mvcc.InCollection, Version: func() op.ClusterVersion { return op.Newest }}
	_, benchmark := t.(*testing.B)
	if !largeBatches && !benchmark {
		options.MemTableBytes = smallMemTableBytes
		options.FlushBytes = smallMemTableBytes / 2 // Close then builds its table in a smaller buffer.
	}
	for _, change := range tune {
		change(&options)
	}
	s, err := storage.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// Reopen closes a store and opens it again.
func Reopen(t testing.TB, s *storage.Store, dir string, tune ...func(*storage.Options)) *storage.Store {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return Open(t, dir, tune...)
}

// Pair is a stored key with its value.
type Pair struct{ Key, Value []byte }

// Pairs returns all rows of the given kinds in order. Without kinds it returns all rows except the
// store's own.
func Pairs(t testing.TB, s *storage.Store, kinds ...storage.Kind) (all []Pair) {
	t.Helper()
	snap := s.Snapshot()
	defer snap.Close()
	err := snap.Scan(nil, nil, false, false, func(key, value []byte) (bool, error) {
		kind := storage.Kind(key[0])
		if slices.Contains(kinds, kind) || len(kinds) == 0 && kind != storage.KindFormat {
			all = append(all, Pair{bytes.Clone(key), bytes.Clone(value)})
		}
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Difference describes how the contents of two stores differ. It returns "" if they are equal.
func Difference(a, b []Pair) string {
	for i := range min(len(a), len(b)) {
		if !bytes.Equal(a[i].Key, b[i].Key) || !bytes.Equal(a[i].Value, b[i].Value) {
			return fmt.Sprintf("%s\nand\n%s", a[i], b[i])
		}
	}
	if len(a) != len(b) {
		return fmt.Sprintf("%d keys and %d keys", len(a), len(b))
	}
	return ""
}

func (p Pair) String() string {
	if text := describe(p); len(text) < 300 {
		return fmt.Sprintf("%s (%x = %x)", text, p.Key, p.Value)
	}
	return fmt.Sprintf("%x = %.200x... (%d bytes)", p.Key, p.Value, len(p.Value))
}
