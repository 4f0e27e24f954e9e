package fsm

import (
	"errors"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/storage"
	"kahuna/locks"
	"kahuna/mvcc"
)

// These limits make sure that log entries always fit into a storage batch. A few bytes of log can
// cause megabytes of writes, for example when an expiry time is set on a large value. The limits
// are therefore enforced while operations are applied. The count covers one entry only, whatever
// else shares its batch, so it is the same on every replica.
//
// An entry joins a batch while the batch is below batchBytesMax and batchKeysMax. It adds at most
// EntryWriteBytesMax, where every key counts as at least mvcc.RowBytes. The largest value fits into
// one entry. About 300 KiB of the smallest batch that a store supports then remain for the
// partition's record, which includes the bounds of its latest children.
const (
	batchBytesMax      = 256 << 10
	batchKeysMax       = 4096
	EntryWriteBytesMax = 4<<20 + 256<<10
)

// Every row of a value repeats its key, so the largest value under a long key needs more than
// EntryWriteBytesMax. An entry of longEntryBytes or more may contain such a key. It starts a batch
// of its own, and from cluster version 2 on it may also use the batchBytesMax that this frees.
const longEntryBytes = 2 << 10

func isLong(e *LogEntry) bool { return len(e.Data) >= longEntryBytes }

// joinsBatch reports whether an entry may follow others in a batch.
func joinsBatch(b *storage.Batch, e *LogEntry) bool {
	return b.Bytes() < batchBytesMax && b.Len() < batchKeysMax && !isLong(e)
}

// ResultBytesMax limits the results of one entry. A few bytes of log can read many large values,
// which every replica holds in memory while it applies the entry. Results for another node must
// also fit into one network frame.
const ResultBytesMax = 12 << 20

// heldBytesMax limits the writes that a Multi buffers before it is known whether they fit into the
// entry. Without it, setting expiry times on a thousand large values would make every replica hold
// all of them. It is far above EntryWriteBytesMax, so a Multi that reaches it would be refused
// anyway, unless it deletes its own writes again.
const heldBytesMax = 32 << 20

// Each of these differences fails to compile if it is negative.
const (
	_ = uint64(heldBytesMax - EntryWriteBytesMax - batchBytesMax) // A Multi that fits is not refused.
	_ = uint64(ResultBytesMax - locks.InfoBytesMax)               // The largest LOCKINFO fits into a result.
	_ = uint64(ResultBytesMax - op.WriteBytesMax)                 // So does the largest value.
	_ = uint64(op.WriteBytesMax - collection.FlatBytesMax)        // A flat collection can be written.
)

// entryBatch is one entry's view of a storage batch. It counts the entry's writes and results, and
// keeps the caches up to date.
type entryBatch struct {
	*storage.Batch
	cache       *recordCache
	flushes     *mvcc.Flushes // the partition's pending ones, which Get applies
	long        bool          // see longEntryBytes
	bytes       int
	resultBytes int         // size of the results so far
	writer      mvcc.Writer // writes to this batch
}

func (a *applier) entryBatch(b *storage.Batch) *entryBatch {
	own := &entryBatch{Batch: b, cache: a.cache, flushes: &a.next.Flushes.Pending, long: isLong(a.entry)}
	own.writer = mvcc.Writer{Batch: own, Notify: a.recordChange, Count: a.countIntents, Fits: own.fits}
	if invariants.Enabled {
		own.writer.Rewrote = a.noteRewrite
	}
	return own
}

func (b *entryBatch) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := b.cache.read(b.Batch, key)
	return b.flushes.WithFlushTime(key, value), ok, err
}

func (b *entryBatch) Set(key, value []byte) {
	b.cache.wrote(key, value, true)
	b.bytes += len(key) + len(value) + mvcc.RowBytes
	b.Batch.Set(key, value)
}

func (b *entryBatch) Delete(key []byte) {
	b.cache.wrote(key, nil, false)
	b.bytes += len(key) + mvcc.RowBytes
	b.Batch.Delete(key)
}

func (b *entryBatch) fits(bytes int) bool {
	if b.long && b.writer.Version >= op.V2 {
		bytes -= batchBytesMax
	}
	return b.bytes+bytes <= EntryWriteBytesMax
}

// checkResultRoom returns ErrNoRoom if a result does not fit after the earlier results of the
// entry. It must be called before the operation's writes are added to the batch.
func (b *entryBatch) checkResultRoom(bytes int) error {
	if b.resultBytes > 0 && b.resultBytes+bytes > ResultBytesMax {
		return mvcc.ErrNoRoom
	}
	return nil
}

// bounded converts ErrNoRoom to a status. An operation that follows others in the entry gets Again.
// One that does not fit even alone gets TooLarge.
func (b *entryBatch) bounded(r op.Result, err error) (op.Result, error) {
	switch {
	case !errors.Is(err, mvcc.ErrNoRoom):
		return r, err
	case b.bytes > 0 || b.resultBytes > 0:
		return op.Result{Status: op.Again}, nil
	}
	return op.Result{Status: op.TooLarge}, nil
}
