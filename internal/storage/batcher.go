package storage

import (
	"bytes"
	"slices"
)

// batcher writes any number of keys, in one batch after the other. It must end with commit or discard.
type batcher struct {
	s     *Store
	batch *Batch // nil: none is begun
}

const batcherBytes = 256 << 10 // of one batch

// put is Batch.Set.
func (b *batcher) put(key, value []byte) error {
	if b.batch != nil && !b.fits(len(key)+len(value)+entryOverhead) {
		if err := b.commit(); err != nil {
			return err
		}
	}
	if b.batch == nil {
		b.batch = b.s.NewBatch()
	}
	b.batch.Set(key, value)
	return b.batch.err
}

func (b *batcher) fits(bytes int) bool {
	return b.batch.Bytes()+bytes <= min(batcherBytes, b.s.limits.batchBytes) && b.batch.Len() < b.s.limits.batchKeys
}

// commit commits what is not yet.
func (b *batcher) commit() error {
	if b.batch == nil {
		return nil
	}
	defer b.discard()
	return b.batch.Commit()
}

func (b *batcher) discard() {
	if b.batch != nil {
		b.batch.Discard()
		b.batch = nil
	}
}

// setSorted commits writes in the order of their keys, in which Badger takes them fastest.
func (s *Store) setSorted(writes []write) error {
	slices.SortFunc(writes, func(a, b write) int { return bytes.Compare(a.key, b.key) })
	b := batcher{s: s}
	defer b.discard()
	for _, w := range writes {
		if err := b.put(w.key, w.value); err != nil {
			return err
		}
	}
	return b.commit()
}
