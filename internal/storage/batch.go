package storage

import (
	"cmp"
	"errors"
	"slices"
)

// Batch is an atomic set of writes. Its reads see its own writes on top of whatever is committed at
// the time of the read. It is not safe for concurrent use. Conflicts are not detected: batches may
// be open concurrently only if none writes a key that another reads or writes.
type Batch struct {
	reader
	err error // first invalid write; Commit returns it
}

// NewBatch starts a batch. The caller must call Commit or Discard.
func (s *Store) NewBatch() *Batch {
	if err := s.admit(s.writes); err != nil {
		return &Batch{s: s, ended: err, err: err}
	}
	s.writes.end()
	return &Batch{s: s, own: s.writeSets.Get().(*writeSet)}
}

// Set writes a key. The batch takes ownership of key and value. A chunk must be deleted before it is written again, or else the
// store notices the garbage only later.
func (b *Batch) Set(key, value []byte) {
	if value == nil {
		value = []byte{}
	}
	b.put(write{key: key, value: value})
}

// Delete deletes a key, which need not exist. The batch takes ownership of key.
func (b *Batch) Delete(key []byte) { b.put(write{key: key, deleted: true}) }

func (b *Batch) put(w write) {
	if b.ended != nil {
		return
	}
	if len(w.value) > b.s.limits.valueBytes || isPointer(w.key, w.value) {
		b.err = ErrBadEntry
	}
	if len(w.key) == 0 || len(w.key) > KeyBytesMax {
		b.err = ErrBadEntry
		return
	}
	if w.deleted && isChunk(w.key) {
		b.own.deletedChunks++
	}
	b.own.put(w)
}

// Bytes returns the size that counts against MaxBatchBytes.
func (b *Batch) Bytes() int {
	if b.ended != nil {
		return 0
	}
	return b.own.bytes
}

// Len returns the number of keys that the batch writes.
func (b *Batch) Len() int {
	if b.ended != nil {
		return 0
	}
	return len(b.own.writes)
}

// Commit makes the writes visible to readers and ends the batch. They later reach Badger
// atomically. After ErrTooBig or ErrBadEntry nothing was written and the store remains usable. Any
// other error is fatal.
func (b *Batch) Commit() error {
	if b.ended != nil {
		return b.ended
	}
	defer b.Discard()
	switch {
	case b.err != nil:
		return b.err
	case len(b.own.writes) == 0 && len(b.own.edits) == 0:
		return nil
	}
	bytes, keys := b.own.bytes, len(b.own.writes)
	sets := slices.ContainsFunc(b.own.writes, func(w *write) bool { return !w.deleted })
	if !sets { // fillTxn may add the witness key
		bytes, keys = bytes+witnessBytes, keys+1
	}
	if bytes > b.s.limits.batchBytes || keys > b.s.limits.batchKeys {
		return ErrTooBig
	}
	return b.s.buffer.commit(b.own)
}

// Discard ends the batch without writing. It does nothing after Commit.
func (b *Batch) Discard() {
	if b.ended != nil {
		return
	}
	b.ended = cmp.Or(b.err, errEnded)
	b.own.reset()
	b.s.writeSets.Put(b.own)
	b.own = nil
}

var errEnded = errors.New("storage: the batch is already committed or discarded")
