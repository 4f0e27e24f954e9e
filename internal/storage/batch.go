package storage

import "errors"

// Batch is an atomic set of writes. Its reads see its own writes on top of whatever is committed at
// the time of the read. It is not safe for concurrent use. Conflicts are not detected: batches may
// be open concurrently only if none writes a key that another reads or writes.
type Batch struct {
	s    *Store
	own  *writeSet
	err  error // first invalid write; Commit returns it
	done bool
}

// NewBatch starts a batch. The caller must call Commit or Discard.
func (s *Store) NewBatch() *Batch {
	b := &Batch{s: s}
	if b.err = s.admit(s.writes); b.err != nil {
		b.done = true
		return b
	}
	s.writes.end()
	b.own = s.writeSets.Get().(*writeSet)
	return b
}

// Get returns the value that the batch wrote, or else the committed value. The caller must not
// modify it. It is valid until the batch ends.
func (b *Batch) Get(key []byte) (value []byte, ok bool, err error) {
	if b.done {
		return nil, false, b.ended()
	}
	if isHistory(key) {
		return b.s.buffer.getHistory(b.own, key)
	}
	if pos, _ := b.own.find(key); pos >= 0 {
		w := &b.own.writes[pos]
		return w.value, !w.deleted, nil
	}
	return b.s.buffer.get(key)
}

// Set writes a key. The batch takes ownership of key and value.
func (b *Batch) Set(key, value []byte) {
	if len(value) > b.s.limits.valueBytes {
		b.setError(ErrBadEntry)
	}
	if value == nil {
		value = []byte{}
	}
	b.put(write{key: key, value: value})
}

// Delete deletes a key, which need not exist. The batch takes ownership of key.
func (b *Batch) Delete(key []byte) { b.put(write{key: key, deleted: true}) }

func (b *Batch) put(w write) {
	if b.done {
		return
	}
	if len(w.key) == 0 || len(w.key) > KeyBytesMax {
		b.setError(ErrBadEntry)
		return
	}
	b.own.put(w)
}

func (b *Batch) setError(err error) {
	if b.err == nil {
		b.err = err
	}
}

// Scan calls fn for every key in [lo, hi) that the batch sees when Scan is called, in ascending or
// reverse order. An empty hi means no upper bound. Key and value are valid only during the call,
// and the value is nil with keysOnly. The scan stops when fn returns false or an error. fn may use
// the batch.
func (b *Batch) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (more bool, err error)) error {
	if b.done {
		return b.ended()
	}
	v := b.s.buffer.newView()
	defer b.s.releaseView(v)
	return b.s.scan(v, b.own, span{lo: lo, hi: hi, reverse: reverse, keysOnly: keysOnly}, fn)
}

// Walk is a forward Scan that can skip keys. If fn returns a key, which must be greater than the
// current one, the scan continues at the first key at or after it.
func (b *Batch) Walk(lo, hi []byte, fn func(key, value []byte) (to []byte, more bool, err error)) error {
	if b.done {
		return b.ended()
	}
	v := b.s.buffer.newView()
	defer b.s.releaseView(v)
	return b.s.walk(v, b.own, span{lo: lo, hi: hi}, fn)
}

// Bytes returns the size that counts against MaxBatchBytes.
func (b *Batch) Bytes() int {
	if b.done {
		return 0
	}
	return b.own.bytes
}

// Len returns the number of keys that the batch writes.
func (b *Batch) Len() int {
	if b.done {
		return 0
	}
	return len(b.own.writes)
}

// Commit makes the writes visible to readers and ends the batch. They later reach Badger
// atomically. After ErrTooBig or ErrBadEntry nothing was written and the store remains usable. Any
// other error is fatal.
func (b *Batch) Commit() error {
	if b.done {
		return b.ended()
	}
	defer b.Discard()
	switch {
	case b.err != nil:
		return b.err
	case len(b.own.writes) == 0 && len(b.own.edits) == 0:
		return nil
	}
	bytes, keys := b.own.bytes, len(b.own.writes)
	if b.own.sets == 0 { // fillTxn may add the witness key
		bytes, keys = bytes+witnessBytes, keys+1
	}
	if bytes > b.s.limits.batchBytes || keys > b.s.limits.batchKeys {
		return ErrTooBig
	}
	return b.s.buffer.commit(b.own)
}

// Discard ends the batch without writing. It does nothing after Commit.
func (b *Batch) Discard() {
	if b.done {
		return
	}
	b.done = true
	b.own.reset()
	b.s.writeSets.Put(b.own)
	b.own = nil
}

var errEnded = errors.New("storage: the batch is already committed or discarded")

func (b *Batch) ended() error {
	if b.err != nil {
		return b.err
	}
	return errEnded
}
