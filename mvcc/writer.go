package mvcc

import (
	"encoding/binary"
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Batch receives raw writes. storage.Batch implements it.
type Batch interface {
	UnfiledReader
	Set(key, value []byte)
	Delete(key []byte)
}

// Change notifies the state machine of a new version.
type Change struct {
	Name    op.Name
	Record  Record // the new current version, possibly a tombstone
	WasLive bool   // the previous version was not a tombstone; it may have expired
	SameRev bool   // only the expiry changed
	// WasFlushed is set if a Flush had hidden the previous version.
	WasFlushed bool
	// WasExpireAt is the expiry time of the previous version, or 0.
	WasExpireAt op.Timestamp
	// WasBytes is the size of the previous version's value, unless that stays in its chunks as history.
	WasBytes int
	// Cause is the kind of the operation that the state machine applied. A Multi or Resolve may
	// stand for several operations.
	Cause op.Kind
	// Event is the keyspace notification of that operation, if the key holds a collection.
	Event string
	// Events are the keyspace notifications of a transaction. If there are any, they replace those
	// that Cause and Event imply.
	Events op.Events
	// Origin has the term of the log entry, and the partition's range and epoch at that entry.
	Origin *op.Origin
}

// Rewrite is a version or an intent together with the version that it replaces. Old is Deleted if there is none.
type Rewrite struct {
	Name     op.Name
	Old, New Record
}

// Writer writes versions and intents to a batch. Its callbacks may be nil.
type Writer struct {
	Batch  Batch
	Notify func(Change)         // receives each new version
	Count  func(intents int)    // receives each change in the number of intents
	Fits   func(bytes int) bool // reports whether the batch has room
	// Rewrote receives each write and each intent, except a read intent. Only assertions use it.
	Rewrote func(Rewrite)
	// Version selects the rules by which intents are resolved, expiry times are indexed and old
	// versions are stored.
	Version op.ClusterVersion
	// Safe is the safe point, up to which the caller has dropped the filed versions.
	Safe op.Timestamp
}

// ErrNoRoom is returned when the writes of an operation do not fit in the batch. Nothing was
// written.
var ErrNoRoom = errors.New("mvcc: the operation's writes do not fit in the batch")

func (w Writer) countIntents(n int) {
	if w.Count != nil {
		w.Count(n)
	}
}

func (w Writer) noteRewrite(n op.Name, old *stored, next *Record) {
	if w.Rewrote != nil {
		whole := *old
		_ = whole.loadValue(w.Batch, n) // A value that is damaged stays empty.
		r := Rewrite{n, whole.Record, *next}
		r.Old.Deleted = old.Deleted || old.TS == 0
		w.Rewrote(r)
	}
}

// CheckRoom returns ErrNoRoom unless the batch has room for the given bytes.
func (w Writer) CheckRoom(bytes int) error {
	if w.Fits != nil && !w.Fits(bytes) {
		return ErrNoRoom
	}
	return nil
}

// rowBytes returns an upper bound of the total size of several rows of a name, without their
// values.
func rowBytes(n op.Name, keys int) int { return keys * (2*(len(n.Key)+len(n.Sub)) + RowBytes) }

// replace makes next the current version of a name and moves old to the history. had reports
// whether the name had a current record. raw is the encoding of old, or nil. The batch may keep it.
func (w Writer) replace(n op.Name, old stored, raw []byte, had bool, next Record, events op.Events) {
	w.noteRewrite(n, &old, &next)
	if had && old.TS > 0 {
		w.archive(n, old, raw, &next)
	} else if next.Deleted && n.Space == op.SpaceKey {
		w.putPlaceholder(n, nil)
	}
	var ended op.ChangeEvent
	if n.Space == op.SpaceKey {
		ended = w.ending(&old, &next)
		if next.Deleted {
			next.Value = nil // See DeleteForLease.
		}
	}
	s := stored{Record: next, ended: ended}
	s.early = w.indexExpiry(n, &old, &next)
	if n.Space == op.SpaceIdem && next.Deleted {
		w.Batch.Delete(storage.AppendCurrent(nil, n))
	} else {
		if !isInline(w.Version, n, &next) {
			w.putChunks(n, next.TS, next.Value)
			s.chunks, s.Value = uint64(len(next.Value)), nil
		}
		w.Batch.Set(storage.AppendCurrent(nil, n), s.encode())
		w.indexName(n, had)
	}
	if w.Notify != nil {
		w.Notify(Change{Name: n, Record: next, WasLive: had && old.TS > 0 && !old.Deleted,
			SameRev: had && old.TS > 0 && old.Rev == next.Rev, WasFlushed: old.flushedAt != 0, WasExpireAt: old.ExpireAt,
			WasBytes: old.staleBytes(), Events: events})
	}
}

// replaceBytes returns an upper bound of the batch bytes that replace needs.
func replaceBytes(n op.Name, old *stored, valueBytes int) int {
	chunks := int(chunkCount(uint64(valueBytes))) + int(chunkCount(old.chunks))
	return valueBytes + old.inlineBytes() + rowBytes(n, 4+chunks)
}

// indexName adds a name to the name index if it had no current record. The size estimates cover
// this row: replaceBytes counts a history row, which a new name does not need, and the estimate for
// an intent has a spare row.
func (w Writer) indexName(n op.Name, had bool) {
	if !had && storage.NameIndexed(n.Space) {
		storage.AddName(w.Batch, n)
	}
}

// remove deletes the current record, which is the last trace of a name, and its name index entry.
func (w Writer) remove(n op.Name) {
	w.Batch.Delete(storage.AppendCurrent(nil, n))
	if storage.NameIndexed(n.Space) {
		w.Batch.Delete(storage.AppendName(nil, n))
	}
}

// archive moves a version that is being replaced to the history. It drops the value of a NOREV
// version, and the whole version of an idempotency record.
//
// From cluster version 3 on, a version is filed (see storage.FiledVersion), so it leaves with the
// safe point and needs no Collect. One with chunks is not, because Collect must delete those.
func (w Writer) archive(n op.Name, old stored, raw []byte, next *Record) {
	if n.Space == op.SpaceIdem {
		w.dropChunks(n, old.TS, old.chunks)
		return
	}
	if old.intent {
		old.intent, raw = false, nil
	}
	if old.NoRev && !old.Deleted {
		w.dropChunks(n, old.TS, old.chunks)
		old.Value, old.chunks, old.lost, raw = nil, 0, true, nil
	}
	if raw == nil {
		raw = old.encode()
	}
	if w.Version < op.V3 || old.chunks > 0 || next.TS <= w.Safe {
		w.Batch.Set(storage.AppendHistory(nil, n, old.TS), raw)
		return
	}
	w.Batch.Set(storage.FiledVersion(n, old.TS, next.TS, raw))
	if next.Deleted {
		w.putPlaceholder(n, binary.BigEndian.AppendUint64(nil, uint64(next.TS)))
	}
}

// putPlaceholder lets Collect find the tombstone of a name; see invariant 3 in collect.go. due is
// empty, or the tombstone's timestamp, which spares the scan a lookup of the name in every round.
func (w Writer) putPlaceholder(n op.Name, due []byte) {
	s := stored{Value: due}
	w.Batch.Set(storage.AppendHistory(nil, n, 0), s.encode())
}

// awaits reports whether s is the placeholder of a tombstone above the safe point.
func (s *stored) awaits(safe op.Timestamp) bool {
	return s.TS == 0 && len(s.Value) == 8 && op.Timestamp(binary.BigEndian.Uint64(s.Value)) > safe
}

func (w Writer) putChunks(n op.Name, ts op.Timestamp, value []byte) {
	for i := range chunkCount(uint64(len(value))) {
		part := value[int(i)*chunkBytes:]
		part = part[:min(len(part), chunkBytes)]
		w.Batch.Set(storage.AppendChunk(nil, n, ts, i), append([]byte{recordFormat}, part...))
	}
}

func (w Writer) dropChunks(n op.Name, ts op.Timestamp, length uint64) {
	for i := range chunkCount(length) {
		w.Batch.Delete(storage.AppendChunk(nil, n, ts, i))
	}
}
