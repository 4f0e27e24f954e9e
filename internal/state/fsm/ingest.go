package fsm

import (
	"bytes"
	"errors"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// ingestRanges clears the first wanted of a snapshot's key ranges and writes the stream's pairs
// into them. It reads the stream to its end. Corruption is detected only then, so it must not write
// outside those ranges.
func (m *Machine) ingestRanges(in *streamReader, all []keyRange, wanted int) error {
	if err := m.clearAll(all[:wanted]); err != nil {
		return err
	}
	load := m.store.NewLoad()
	defer load.Close()
	var indexer storage.ChangeWriter
	indexer.Begin(m.store)
	defer indexer.End()
	key, value := in.pair()
	for i, r := range all {
		for ; r.holds(key); key, value = in.pair() {
			if i >= wanted {
				continue
			}
			if err := loadPair(load, key, value); err != nil {
				return err
			}
			if err := mvcc.IndexVersion(&indexer, key, value); err != nil {
				return err
			}
			if _, dead := mvcc.Tombstone(value); dead && isCurrent(key) {
				m.store.DeadSpans().CountDeletion(op.Space(key[1]))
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

func (m *Machine) clearAll(all []keyRange) error {
	for _, r := range all {
		if err := m.clear(r); err != nil {
			return err
		}
	}
	return nil
}

// clear deletes a range, some keys at a time. The deleted bytes count as Freed.
func (m *Machine) clear(r keyRange) (err error) {
	for rest := r; rest.lo != nil; {
		if rest.lo, err = m.clearSome(rest); err != nil {
			return err
		}
	}
	return nil
}

// clearSome deletes one batch of keys from the start of a range. It returns the next key, or nil at
// the end. Restarting at the beginning instead would step over all earlier deletions each time.
func (m *Machine) clearSome(r keyRange) (next []byte, err error) {
	b := m.store.NewBatch()
	defer b.Discard()
	err = b.Scan(r.lo, r.hi, false, false, func(key, value []byte) (bool, error) {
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
		m.applier.freed.Add(int64(len(key) + len(value)))
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	return next, b.Commit()
}
