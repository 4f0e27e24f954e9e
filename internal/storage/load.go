package storage

import "bytes"

// Load writes any number of keys in a series of batches, for example to apply a Raft snapshot. It
// is not atomic: an error or a crash leaves a prefix of the writes. After an error the caller can
// only close it. A Load is not safe for concurrent use.
type Load struct {
	s     *Store
	batch *Batch
	// last is the most recent key of the current run.
	last []byte
}

// loadBatchBytes is the size of one batch of a Load.
const loadBatchBytes = 256 << 10

// NewLoad starts a load. The caller must close it.
func (s *Store) NewLoad() *Load { return &Load{s: s, batch: s.NewBatch()} }

// Append adds a copy of a key and its value to the current run of ascending keys. It returns
// ErrBadEntry if either is too long or the key is not greater than the previous one.
func (l *Load) Append(key, value []byte) error {
	if bytes.Compare(key, l.last) <= 0 {
		return ErrBadEntry
	}
	l.last = bytes.Clone(key)
	return l.Set(l.last, bytes.Clone(value))
}

// Set writes a key that belongs to no run, such as an index entry. The load takes ownership of key
// and value.
func (l *Load) Set(key, value []byte) error {
	if !l.fits(write{key: key, value: value}) {
		if err := l.commit(); err != nil {
			return err
		}
	}
	l.batch.Set(key, value)
	return l.batch.err
}

func (l *Load) fits(w write) bool {
	return l.batch.Bytes()+w.size() <= min(loadBatchBytes, l.s.limits.batchBytes) && l.batch.Len() < l.s.limits.batchKeys
}

// EndRun commits all writes so far. The next Append starts a new run.
func (l *Load) EndRun() error {
	l.last = nil
	return l.commit()
}

func (l *Load) commit() error {
	err := l.batch.Commit()
	l.batch = l.s.NewBatch()
	return err
}

// Close discards the writes that are not committed.
func (l *Load) Close() { l.batch.Discard() }
