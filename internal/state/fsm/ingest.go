package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// rangeLoader clears and fills whole key ranges of the store, together with their index entries.
type rangeLoader struct {
	store *storage.Store
	freed *atomic.Int64 // counts the deleted bytes; see Machine.Freed
}

func (m *Machine) loader() rangeLoader { return rangeLoader{m.store, &m.applier.freed} }

// ingestRanges clears the first wanted of the key ranges of a snapshot with the state s, and writes the
// stream's pairs into them. It reads the stream to its end. Corruption is detected only then, so it must
// not write outside those ranges, or anything that the snapshot's cluster version lacks.
func (l rangeLoader) ingestRanges(in *streamReader, s *State, all []keyRange, wanted int) error {
	if err := l.clearAll(s, all[:wanted]); err != nil {
		return err
	}
	load := l.store.NewLoad()
	defer load.Close()
	var indexer storage.ChangeWriter
	indexer.Begin(l.store)
	defer indexer.End()
	key, value := in.pair()
	for i, r := range all {
		for ; r.holds(key); key, value = in.pair() {
			if i >= wanted {
				continue
			}
			if s.Version < op.V3 && r.isHistory() && len(storage.TrimFiled(value)) < len(value) {
				return ErrSnapshot
			}
			if err := loadPair(load, key, value); err != nil {
				return err
			}
			if err := mvcc.IndexVersion(&indexer, key, value); err != nil {
				return err
			}
			if _, dead := mvcc.Tombstone(value); dead && isCurrent(key) {
				l.store.DeadSpans().CountDeletion(op.Space(key[1]))
			}
		}
		if in.err != nil {
			return in.err
		}
		if err := load.EndRun(); err != nil {
			return err
		}
	}
	if len(key) > 0 {
		return ErrSnapshot
	}
	if err := in.end(); err != nil {
		return err
	}
	return indexer.Flush()
}

// loadPair writes a key and, for a current record, its entries in the expiry index and the key
// index.
func loadPair(load *storage.Load, key, value []byte) error {
	indexed, err := indexKeys(key, value)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	err = load.Append(key, value)
	for _, k := range indexed {
		if k != nil && err == nil {
			err = load.Set(k, indexValue)
		}
	}
	if errors.Is(err, storage.ErrBadEntry) {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return err
}

// indexValue is the value of every index entry: a format byte.
var indexValue = []byte{stateFormat}

// indexKeys returns the expiry index and key index entries that belong to a stored key. Either may
// be nil.
//
// A key stored under the wrong slot is an error. It could belong to another partition, whose index
// entry would be deleted when this range is cleared.
func indexKeys(key, value []byte) (keys [2][]byte, err error) {
	if key[0] != byte(storage.KindCurrent) {
		return keys, nil
	}
	n, err := storage.ParseCurrent(key)
	if err != nil || !bytes.Equal(key, storage.AppendCurrent(make([]byte, 0, 128), n)) {
		return keys, storage.ErrBadKey
	}
	due, _, err := mvcc.ExpiryOf(key, value)
	if due > 0 {
		keys[0] = storage.AppendExpiry(nil, due, n)
	}
	if storage.NameIndexed(n.Space) {
		keys[1] = storage.AppendName(make([]byte, 0, len(key)), n)
	}
	return keys, err
}

// clearAll deletes key ranges of a partition with the state s. They include all of its history or none.
func (l rangeLoader) clearAll(s *State, all []keyRange) error {
	for _, r := range all {
		if err := l.clear(r); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(all, keyRange.isHistory) {
		return nil
	}
	return l.store.ClearHistory(s.From, s.To)
}

// clear deletes a range, some keys at a time, apart from its filed versions.
func (l rangeLoader) clear(r keyRange) error {
	for r.lo != nil {
		next, err := l.clearSome(r)
		if err != nil {
			return err
		}
		r.lo = next
	}
	return nil
}

// clearSome deletes one batch of keys from the start of a range. It returns the next key, or nil at
// the end. Restarting at the beginning instead would step over all earlier deletions each time.
func (l rangeLoader) clearSome(r keyRange) (next []byte, err error) {
	b := l.store.NewBatch()
	defer b.Discard()
	err = b.ScanUnfiled(r.lo, r.hi, func(key, value []byte) (bool, error) {
		if b.Len() >= batchKeysMax || b.Bytes() >= batchBytesMax {
			next = clip(key)
			return false, nil
		}
		indexed, _ := indexKeys(key, value) // A damaged record must go too; see clearIndexes.
		for _, k := range indexed {
			if k != nil {
				b.Delete(k)
			}
		}
		b.Delete(clip(key))
		l.freed.Add(int64(len(key) + len(value)))
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	return next, b.Commit()
}

// clearIndexes deletes the index entries that remain for a range whose data has been cleared. A
// discarded replica has some if its records were missing or damaged.
func (l rangeLoader) clearIndexes(s *State) error {
	snap := l.store.Snapshot()
	defer snap.Close()
	for _, kind := range []storage.Kind{storage.KindExpiry, storage.KindName} {
		lo := []byte{byte(kind)}
		err := snap.Scan(lo, storage.PrefixEnd(nil, lo), false, true, func(key, _ []byte) (bool, error) {
			n, err := indexedName(key)
			if err != nil || !InRange(n.Key, s.From, s.To) {
				return true, nil
			}
			b := l.store.NewBatch()
			defer b.Discard()
			b.Delete(clip(key))
			err = b.Commit()
			return err == nil, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// indexedName returns the name in a key of the expiry index or the key index.
func indexedName(key []byte) (op.Name, error) {
	if storage.Kind(key[0]) == storage.KindName {
		return storage.ParseName(key)
	}
	_, n, err := storage.ParseExpiry(key)
	return n, err
}
