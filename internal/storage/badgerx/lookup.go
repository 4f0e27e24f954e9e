package badgerx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"sort"
	"sync"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/skl"
	"github.com/dgraph-io/badger/v4/y"
)

// The flags of an entry in y.ValueStruct.Meta that concern a read.
const (
	bitDelete       = 1 << 0
	bitValuePointer = 1 << 1
)

// lookup is a point read in progress. It keeps the newest entry that it has found.
type lookup struct {
	// key ends with the read's version. Its first entry at or after that position is the newest visible one.
	key []byte
	// newest has version 0 until an entry is found.
	newest y.ValueStruct
}

// offer keeps a copy of an entry of the key, unless a newer one is known.
func (q *lookup) offer(e y.ValueStruct) {
	if e.Version > q.newest.Version {
		q.newest = e
		q.newest.Value = bytes.Clone(e.Value)
	}
}

func (q *lookup) result() (value []byte, ok bool, err error) {
	switch e := &q.newest; {
	case e.Version == 0 || e.Meta&bitDelete != 0:
		return nil, false, nil
	case e.Meta&bitValuePointer != 0 || e.ExpiresAt != 0:
		return nil, false, &DamagedError{Reason: fmt.Sprintf("key %q uses Badger's value log or expiry, which the store never does", y.ParseKey(q.key))}
	}
	return q.newest.Value, true, nil
}

// memTables refers to the fields of a database that hold its memtables.
type memTables struct {
	// mu guards the fields. Badger frees a memtable only after it has removed it from them.
	mu *sync.RWMutex
	// active is a pointer to a memtable, and full is a slice of such pointers.
	active, full reflect.Value
	// listField is the index of a memtable's skip list among its fields.
	listField int
}

func findMemTables(db *badger.DB) (memTables, error) {
	v := reflect.ValueOf(db)
	m := memTables{mu: private[sync.RWMutex](v, "lock"), active: v.Elem().FieldByName("mt"), full: v.Elem().FieldByName("imm")}
	if m.mu != nil && m.active.Kind() == reflect.Pointer && m.full.IsValid() && m.full.Type() == reflect.SliceOf(m.active.Type()) {
		list, _ := m.active.Type().Elem().FieldByName("sl")
		if list.Type == reflect.TypeFor[*skl.Skiplist]() {
			m.listField = list.Index[0]
			return m, nil
		}
	}
	return m, errors.New("storage: cannot find Badger's memtables; build Kahuna with the version of Badger that go.mod names")
}

// get searches all memtables.
func (m *memTables) get(q *lookup) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	q.offer(m.list(m.active).Get(q.key))
	for i := range m.full.Len() {
		q.offer(m.list(m.full.Index(i)).Get(q.key))
	}
}

func (m *memTables) list(memTable reflect.Value) *skl.Skiplist {
	return (*skl.Skiplist)(memTable.Elem().Field(m.listField).UnsafePointer())
}

// blockContent is a verified block of a table:
//
//	content: entry... [offset of an entry 4]... [number of entries 4]
//	entry:   [length of the prefix 2][length of the suffix 2][suffix][y.ValueStruct]
//
// An entry's key is a prefix of the block's first key, followed by the suffix. The number of entries is
// big endian, and the other integers have the machine's byte order.
type blockContent struct{ entries, offsets []byte }

const (
	offsetBytes      = 4
	entryHeaderBytes = 4
)

func parseBlock(content []byte) blockContent {
	end := len(content) - lengthBytes
	start := end - offsetBytes*int(binary.BigEndian.Uint32(content[end:]))
	return blockContent{entries: content[:start], offsets: content[start:end]}
}

// entry returns the key of an entry, which it assembles in buf, and the encoded value.
func (b blockContent) entry(i int, buf []byte) (key, value []byte) {
	e, offsets := b.entries, b.offsets[i*offsetBytes:]
	if len(offsets) > offsetBytes {
		e = e[:binary.NativeEndian.Uint32(offsets[offsetBytes:])]
	}
	e = e[binary.NativeEndian.Uint32(offsets):]
	prefix := b.entries[entryHeaderBytes:][:binary.NativeEndian.Uint16(e)]
	suffix := e[entryHeaderBytes:][:binary.NativeEndian.Uint16(e[2:])]
	return append(append(buf[:0], prefix...), suffix...), e[entryHeaderBytes+len(suffix):]
}

// get searches the block.
func (b blockContent) get(q *lookup) {
	var buf [256]byte
	count := len(b.offsets) / offsetBytes
	i := sort.Search(count, func(i int) bool {
		key, _ := b.entry(i, buf[:])
		return y.CompareKeys(key, q.key) >= 0
	})
	if i == count {
		return
	}
	if key, value := b.entry(i, buf[:]); y.SameKey(key, q.key) {
		e := y.ValueStruct{Version: y.ParseTs(key)}
		e.Decode(value)
		q.offer(e)
	}
}
