package storage

import (
	"errors"
	"reflect"
	"unsafe"

	badger "github.com/dgraph-io/badger/v4"
)

// flusher writes what was frozen, until it is stopped. An error is a fault and ends it.
func (s *Store) flusher() {
	p := &s.pending
	defer close(p.stopped)
	for {
		select {
		case <-p.stop:
			return
		case <-p.frozenAt:
		}
		p.mu.RLock()
		t, done := p.frozen, p.flushed
		p.mu.RUnlock()
		err := s.writeThrough(p.united(t))
		if err == nil {
			err = s.renewBase(done)
		}
		if err != nil {
			_ = s.faults.raise(err)
			return
		}
	}
}

// leaveFlusher waits for the end of the flusher, which was told to stop, and gives its base back.
func (s *Store) leaveFlusher() {
	<-s.pending.stopped
	s.release(s.pending.base)
}

// writeThrough writes to Badger as one transaction. The keys must be in order, for speed only.
func (s *Store) writeThrough(writes run) (err error) {
	if err := s.faults.check(); err != nil {
		return err
	}
	s.commits.enter()
	defer s.commits.leave()
	defer s.recoverPanic(nil, &err)
	txn := s.db.NewTransaction(true)
	defer txn.Discard()
	if err := fill(txn, writes); err != nil {
		return err
	}
	return txn.Commit()
}

// fill gives a transaction its writes.
func fill(txn *badger.Txn, writes run) error {
	entries := make([]badger.Entry, 0, len(writes)+1)
	sets := make([]*badger.Entry, 0, len(writes)+1)
	for _, w := range writes {
		if w.deleted {
			if err := txn.Delete(w.key); err != nil {
				return err
			}
			continue
		}
		entries = append(entries, badger.Entry{Key: w.key, Value: w.value})
		sets = append(sets, &entries[len(entries)-1])
	}
	if len(sets) == 0 { // see doc.go
		sets = append(sets, &badger.Entry{Key: witnessKey, Value: []byte{storedFormat}})
	}
	return setInOrder(txn, sets)
}

// duplicates is where a transaction of Badger has its list of entries beside its map of them, if that is as it was in the version
// that this was written for.
var duplicates, hasDuplicates = reflect.TypeFor[badger.Txn]().FieldByName("duplicateWrites")

// setInOrder has a transaction write entries, whose keys differ, in their order. Txn.SetEntry puts them into a map, from which
// Txn.commitAndSend takes them in any order, and then writes those of a list (which has what a managed database may have: several
// versions of a key). Neighbours that come one after the other find their place in the skip list in the processor's cache: in order they
// cost half. It is the same transaction either way.
func setInOrder(txn *badger.Txn, entries []*badger.Entry) error {
	if !hasDuplicates || duplicates.Type != reflect.TypeFor[[]*badger.Entry]() {
		return setAll(txn, entries)
	}
	if err := setAll(txn, entries[:1]); err != nil { // a transaction with an empty map is not written
		return err
	}
	list := (*[]*badger.Entry)(unsafe.Pointer(reflect.ValueOf(txn).Elem().FieldByIndex(duplicates.Index).UnsafeAddr()))
	if len(*list) > 0 {
		return errors.New("storage: Badger's list of entries is in use")
	}
	*list = entries[1:]
	return nil
}

func setAll(txn *badger.Txn, entries []*badger.Entry) error {
	for _, e := range entries {
		if err := txn.SetEntry(e); err != nil {
			return err
		}
	}
	return nil
}
