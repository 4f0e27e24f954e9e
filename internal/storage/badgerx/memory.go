package badgerx

import (
	"os"
	"path/filepath"
	"reflect"
	"unsafe"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// private returns the address of a field of *parent, or nil if there is no such field of type T.
func private[T any](parent reflect.Value, name string) *T {
	if !parent.IsValid() || parent.IsNil() {
		return nil
	}
	f := parent.Elem().FieldByName(name)
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(unsafe.Pointer(f.UnsafeAddr()))
}

// DiscardBuilderBuffers makes db free the buffer of each table that it has built, and reports
// whether that is possible. It starts a goroutine that ends when db is closed.
//
// Badger pools up to eight such buffers and never shrinks them. Each grows to the largest table
// that it was used for, which is over three times the memtable if the values are large.
func DiscardBuilderBuffers(db *badger.DB) bool {
	pool := private[chan *z.Allocator](reflect.ValueOf(db).Elem().FieldByName("allocPool"), "allocCh")
	if pool == nil {
		return false
	}
	go func() {
		for buffer := range *pool {
			buffer.Release()
		}
	}()
	return true
}

// ShrinkMemTables lowers the size at which db flushes a memtable, and reports whether that is
// possible. It must be called before the first write.
//
// Badger derives its transaction limits from the memtable size, so a store that needs large
// transactions cannot be opened with small memtables. The limits stay as they are. A memtable's
// arena always has room for one more transaction, but its log file has twice the memtable's size,
// so bytes must be at least one and a half times the transaction limit.
//
// Compactions may read the size meanwhile. They use it only to choose the size of their output, for
// which both values are valid, and the write is a single word.
//
//go:norace
func ShrinkMemTables(db *badger.DB, bytes int64) bool {
	later := private[badger.Options](reflect.ValueOf(db), "opt")
	first := private[badger.Options](reflect.ValueOf(db).Elem().FieldByName("mt"), "opt")
	if later == nil || first == nil {
		return false
	}
	later.MemTableSize, first.MemTableSize = bytes, bytes
	return true
}

// SetTableSizes changes the size of the tables that later compactions write to the base level, and the factor
// by which it grows with each level below. It reports whether that is possible.
//
// Compactions may read the two words meanwhile, and any combination of their values is valid.
//
//go:norace
func SetTableSizes(db *badger.DB, baseBytes int64, multiplier int) bool {
	o := private[badger.Options](reflect.ValueOf(db), "opt")
	if o == nil {
		return false
	}
	o.BaseTableSize, o.TableSizeMultiplier = baseBytes, multiplier
	return true
}

// ReplayMemTableBytes returns a memtable size with which Badger can replay the memtable logs in dir.
// Badger replays each log into one memtable, and exits the process if it does not fit. That happens
// after a crash if the log was written with a larger size.
func ReplayMemTableBytes(dir string) (int64, error) {
	mems, _, err := ListFiles(dir)
	if err != nil {
		return 0, err
	}
	var most int64
	for _, m := range mems {
		n, err := arenaBytes(filepath.Join(dir, m.Name), m.Size)
		if err != nil {
			return 0, err
		}
		most = max(most, n)
	}
	return most / 5 * 4, nil // an arena has 1.3 times the memtable's size
}

// arenaBytes bounds the memory that the entries of a memtable log take in a skip list.
func arenaBytes(path string, size int64) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	const alignBytes = 8
	entries := newMemReader(f, memHeaderBytes, size)
	for total := int64(0); ; {
		rec, _, err := entries.next()
		if err != nil || rec == nil {
			return total, err
		}
		total += rec.size + nodeBytes + alignBytes
	}
}
