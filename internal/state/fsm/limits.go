package fsm

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// What entries may write, so that they always fit a storage batch. A few bytes of log can make megabytes of writes: an
// expiry that is set on a large value, a page of deletions. So it is judged where the operations run, by a count that is the
// same on every replica: of the entry alone, whatever else shares its batch.
//
// An entry takes part in a batch as long as that has less than batchBytesMax and batchKeysMax, and adds at most
// entryWriteBytesMax, in keys of at least mvcc.RowBytes by this count. The largest value fits an entry. What is left of the smallest
// batch that a store may have, some 300 KiB, is for the partition's own record: that names its latest children's borders.
const (
	batchBytesMax      = 256 << 10
	batchKeysMax       = 4096
	entryWriteBytesMax = 4<<20 + 256<<10
)

// resultBytesMax bounds what the operations of an entry answer. A few bytes of log can read any number of large values, which every
// replica holds in memory when it applies them; and the answers to another node have to fit a frame of the network.
const resultBytesMax = 12 << 20

// heldBytesMax bounds what the operations of a Multi write before it is known whether that fits the entry: an expiry for each of a thousand
// large values would have every replica hold all of them. It is so much more than an entry may write that only what is refused
// anyway gets there, unless it deletes again what it has written.
const heldBytesMax = 32 << 20

// entryBatch is a storage batch as the operations of one entry see it.
type entryBatch struct {
	*storage.Batch
	cache       *recordCache
	txns        *txnCache
	bytes       int
	resultBytes int         // bytes of the results so far
	writer      mvcc.Writer // to this
}

func (a *applier) entryBatch(b *storage.Batch) *entryBatch {
	own := &entryBatch{Batch: b, cache: a.cache, txns: &a.txns}
	own.writer = mvcc.Writer{Batch: own, Notify: a.recordChange, Count: a.countIntents, Fits: own.fits}
	return own
}

func (b *entryBatch) Get(key []byte) ([]byte, bool, error) {
	switch storage.Kind(key[0]) {
	case storage.KindCurrent:
		return b.cache.read(b.Batch, key)
	case storage.KindIntent, storage.KindRecord:
		if value, exists, known := b.txns.read(key); known {
			return value, exists, nil
		}
	}
	return b.Batch.Get(key)
}

func (b *entryBatch) Set(key, value []byte) {
	b.wrote(key, value, true)
	b.bytes += len(key) + len(value) + mvcc.RowBytes
	b.Batch.Set(key, value)
}

func (b *entryBatch) Delete(key []byte) {
	b.wrote(key, nil, false)
	b.bytes += len(key) + mvcc.RowBytes
	b.Batch.Delete(key)
}

// wrote has those know a write who answer reads of such keys instead of the store.
func (b *entryBatch) wrote(key, value []byte, exists bool) {
	switch storage.Kind(key[0]) {
	case storage.KindCurrent:
		b.cache.wrote(key, value, exists)
	case storage.KindIntent, storage.KindRecord:
		b.txns.wrote(key, value, exists)
	}
}

func (b *entryBatch) fits(bytes int) bool { return b.bytes+bytes <= entryWriteBytesMax }

// checkResultRoom is ErrNoRoom when an operation answers more than there is room for behind others. It is asked before what that writes is in the batch.
func (b *entryBatch) checkResultRoom(bytes int) error {
	if b.resultBytes > 0 && b.resultBytes+bytes > resultBytesMax {
		return mvcc.ErrNoRoom
	}
	return nil
}

// bounded turns ErrNoRoom to a result: an operation that comes after others in the entry is sent again, and one that does not
// even fit alone never will.
func (b *entryBatch) bounded(r op.Result, err error) (op.Result, error) {
	switch {
	case !errors.Is(err, mvcc.ErrNoRoom):
		return r, err
	case b.bytes > 0 || b.resultBytes > 0:
		return op.Result{Status: op.Again}, nil
	}
	return op.Result{Status: op.TooLarge}, nil
}
