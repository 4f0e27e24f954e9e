package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// Load writes many keys, in runs that are in order, to where the store has none. What is little goes in batches. What is much is made into tables,
// which are ingested (ingest.go): each byte is written once, instead of to a memtable, its log and level after level.
//
// From the first key of a run to its last, the store must have no key when the load begins, and nobody else may write or rely on what he
// reads there until it has ended. Snapshots of before stay as they are. A load is not atomic: an error or a crash leaves some of it, though
// none without all that was committed before it began. It is for one goroutine.
type Load struct {
	s     *Store
	batch batcher
	last  []byte // key of the run; empty: it has none
	bytes int64  // that were appended since the run began, or since a step towards tables or an ingestion

	version uint64 // of the keys in tables; 0: none was taken yet
	mem     int    // the memtable that has it, or a later one
	writer  *tableWriter
	tabling bool    // the run goes to writer
	held    []write // of Set, until what writer has is in the store

	setting sync.WaitGroup // what was held is committed beside the next tables
	setErr  error
}

// What is ingested at once is bounded, for the memory of the keys that are held; and large, for each time compactions under way are waited for.
const (
	ingestTablesMax = 64
	heldWeight      = 8  // how many bytes of tables a byte counts for that is held
	heldOverhead    = 64 // bytes of a write beside its key
)

// NewLoad begins a load, which must end with Close.
func (s *Store) NewLoad() *Load { return &Load{s: s, batch: batcher{s: s}} }

// Append adds a copy of a key and its value to the run. It is ErrBadEntry when they are too long, or the key is not above the one before. After
// any error the load can only be closed.
func (l *Load) Append(key, value []byte) error {
	if bytes.Compare(key, l.last) <= 0 || len(key) > KeyBytesMax || len(value) > l.s.limits.valueBytes {
		return ErrBadEntry
	}
	if err := l.makeRoom(); err != nil {
		return err
	}
	l.last = append(l.last[:0], key...)
	l.bytes += int64(len(key) + len(value))
	if !l.tabling {
		return l.batch.put(bytes.Clone(key), bytes.Clone(value))
	}
	versioned := binary.BigEndian.AppendUint64(l.last, ^l.version) // y.KeyWithTs, without its allocation
	l.last = versioned[:len(key)]
	l.writer.add(versioned, y.ValueStruct{Value: value})
	return nil
}

// Set writes a key that lies in no run, as one of an index. It is never in the store without what was appended before it. Key and value belong
// to the load from here on.
func (l *Load) Set(key, value []byte) error {
	if !l.tabling {
		return l.batch.put(key, value)
	}
	l.held = append(l.held, write{key: key, value: value})
	l.bytes += int64(len(key)+len(value)+heldOverhead) * heldWeight
	return nil
}

// EndRun commits the run and what was set. The next key begins another.
func (l *Load) EndRun() error {
	if l.tabling {
		if err := l.ingest(); err != nil {
			return err
		}
	}
	l.last, l.bytes, l.tabling = l.last[:0], 0, false
	l.setting.Wait()
	return errors.Join(l.setErr, l.batch.commit())
}

// Close drops what is not committed.
func (l *Load) Close() {
	l.batch.discard()
	l.setting.Wait()
	if l.writer != nil {
		l.writer.close()
	}
}

// makeRoom takes the step that is due before the next key.
func (l *Load) makeRoom() error {
	switch size := l.s.limits.tableBytes; {
	case !l.tabling && l.bytes >= size:
		return l.tryTables()
	case l.tabling && l.bytes >= ingestTablesMax*size:
		return l.ingest()
	case l.tabling && l.writer.full():
		return l.writer.cut()
	}
	return nil
}

// tryTables goes over to tables once the memtable with their version is full. Until then batches fill it.
func (l *Load) tryTables() (err error) {
	l.bytes = 0
	if l.version == 0 {
		if l.version, err = l.s.newVersion(); err == nil {
			l.mem, err = l.s.newestMem()
		}
		return err
	}
	if now, err := l.s.newestMem(); err != nil || now == l.mem {
		return err
	}
	if l.tabling = true; l.writer == nil {
		l.writer = l.s.newTableWriter()
	}
	return nil
}

// newVersion is a version of Badger above all that is committed, and below all that will be.
func (s *Store) newVersion() (uint64, error) {
	if err := s.admit(s.writes); err != nil {
		return 0, err
	}
	defer s.writes.end()
	if err := s.flush(); err != nil {
		return 0, err
	}
	if err := s.writeFill(&write{key: fillKey, deleted: true}); err != nil {
		return 0, err
	}
	txn, err := s.readTxn()
	if err != nil {
		return 0, err
	}
	version := txn.ReadTs()
	s.adopt(txn, nil)
	return version, nil
}

// ingest puts the tables into the store, and then what was held for them.
func (l *Load) ingest() error {
	defer l.writer.release()
	err := l.s.ingest(l.writer, l.version)
	if errors.Is(err, errInTheWay) {
		err = l.putTables()
	}
	l.setting.Wait()
	if err := errors.Join(err, l.setErr, l.batch.commit()); err != nil {
		return err
	}
	held := l.held
	l.held, l.bytes = nil, 0
	l.setting.Go(func() { l.setErr = l.s.setSorted(held) })
	return nil
}

// putTables writes what the tables have in batches.
func (l *Load) putTables() (err error) {
	defer l.s.recoverPanic(nil, &err)
	tables, err := l.writer.finish()
	it := table.NewConcatIterator(tables, table.NOCACHE)
	defer it.Close()
	for it.Rewind(); it.Valid() && err == nil; it.Next() {
		err = l.batch.put(bytes.Clone(y.ParseKey(it.Key())), bytes.Clone(it.Value().Value))
	}
	return errors.Join(err, l.s.checkAlarm())
}
