package storage

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// Badger makes tables for anybody, but has no call that takes one in while the store is in use: StreamWriter stops all writes, and begins the
// count of versions anew under open transactions. So this file reaches for what Badger's own compaction ends with (runCompactDef). The linker
// checks the names below and not their types: TestBadgerIsTheOneThatWasRead fails with any other version of Badger, until they were compared.

//go:linkname tableOptions github.com/dgraph-io/badger/v4.buildTableOptions
func tableOptions(db *badger.DB) table.Options

//go:linkname stopCompactions github.com/dgraph-io/badger/v4.(*DB).stopCompactions
func stopCompactions(db *badger.DB)

//go:linkname startCompactions github.com/dgraph-io/badger/v4.(*DB).startCompactions
func startCompactions(db *badger.DB)

//go:linkname addChanges github.com/dgraph-io/badger/v4.(*manifestFile).addChanges
func addChanges(manifest unsafe.Pointer, changes []*pb.ManifestChange, o badger.Options) error

//go:linkname replaceTables github.com/dgraph-io/badger/v4.(*levelHandler).replaceTables
func replaceTables(level unsafe.Pointer, remove, add []*table.Table) error

// field is a field of what v points to.
func field(v reflect.Value, name string) reflect.Value { return v.Elem().FieldByName(name) }

// address is that of a field, which must be a T.
func address[T any](f reflect.Value) *T {
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface().(*T)
}

// newTableID is a number that no other table gets.
func newTableID(db *badger.DB) uint64 {
	return address[atomic.Uint64](field(field(reflect.ValueOf(db), "lc"), "nextFileID")).Add(1) - 1
}

// oldestRead is a version below which no transaction reads, nor ever will. Compaction goes by it too.
func oldestRead(db *badger.DB) uint64 {
	return (*address[*y.WaterMark](field(field(reflect.ValueOf(db), "orc"), "readMark"))).DoneUntil()
}

// lastLevel is the level of Badger in which all tables end. Only while compactions are stopped may it be changed, and what its tables hold be read.
type lastLevel struct {
	db      *badger.DB
	number  int
	handler reflect.Value
}

func lastLevelOf(db *badger.DB) lastLevel {
	levels := field(field(reflect.ValueOf(db), "lc"), "levels")
	return lastLevel{db, levels.Len() - 1, levels.Index(levels.Len() - 1)}
}

// tables are in the order of their keys, and none reaches into another.
func (l lastLevel) tables() []*table.Table {
	mu := address[sync.RWMutex](field(l.handler, "RWMutex"))
	mu.RLock()
	defer mu.RUnlock()
	return slices.Clone(*address[[]*table.Table](field(l.handler, "tables")))
}

// replace takes tables out and puts others in, at once and durably. Their files must be durable.
func (l lastLevel) replace(remove, add []*table.Table) error {
	var changes []*pb.ManifestChange
	for _, t := range add {
		changes = append(changes, &pb.ManifestChange{Id: t.ID(), Op: pb.ManifestChange_CREATE, Level: uint32(l.number), Compression: uint32(t.CompressionType())})
	}
	for _, t := range remove {
		changes = append(changes, &pb.ManifestChange{Id: t.ID(), Op: pb.ManifestChange_DELETE})
	}
	if len(changes) == 0 {
		return nil
	}
	if err := addChanges(field(reflect.ValueOf(l.db), "manifest").UnsafePointer(), changes, l.db.Opts()); err != nil {
		for _, t := range add {
			t.IncrRef() // MANIFEST may name it all the same, so its file stays
		}
		return err
	}
	return replaceTables(l.handler.UnsafePointer(), remove, add)
}
