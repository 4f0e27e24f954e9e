package fsm

import (
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// These limits bound one Collect. It shares the log, and its entry, with client writes, which must
// not be delayed for long.
const (
	collectBytesMax = 128 << 10
	collectRowsMax  = 4096
)

// safePoint raises the safe point. It ignores a timestamp that is not before the entry's own,
// because the meta group cannot have agreed on it.
func (a *applier) safePoint(b *entryBatch, o *op.SafePoint, ts op.Timestamp) op.Result {
	if o.At < ts {
		a.next.Safe = max(a.next.Safe, o.At)
		a.dropHistory(b)
	}
	return op.Result{Done: true, TS: a.next.Safe}
}

// dropHistory deletes the filed versions that the safe point has passed. It must follow every change
// that raises the safe point of a key: a version that outlived its tombstone would be read again.
func (a *applier) dropHistory(b *entryBatch) {
	if s := &a.next; s.Version >= op.V3 && a.id != Meta {
		b.DropHistory(s.From, s.To, s.Safe)
	}
}

// collect deletes tombstones and the old versions that are not filed. Its effect depends only on the
// safe point and the versions at this position in the log, so it is the same on every replica.
func (a *applier) collect(b *entryBatch, o *op.Collect, sub []byte) (op.Result, error) {
	w := b.writer
	w.Batch = bypassCache{b}
	limits := mvcc.CollectLimits{Bytes: collectBytesMax, Rows: collectRowsMax}
	done, err := w.Collect(o.Space, o.From, sub, o.To, a.next.Safe, limits)
	a.freed.Add(done.Bytes)
	res := op.Result{Done: err == nil, Next: done.Next, Value: done.NextSub}
	res.SetCount(int64(done.Versions))
	return res, err
}

// grownBytesMax limits applier.grown.
const grownBytesMax = 4 << 20

// countFreed counts the bytes by which a write has reduced the live data. The old value is filed or dropped, so no Collect
// counts it. Badger's own compactions follow the bytes that it receives, so they handle overwrites whose sizes even out.
func (a *applier) countFreed(c *mvcc.Change) {
	if c.Record.Deleted {
		a.freed.Add(int64(c.WasBytes))
		return
	}
	balance := a.grown + len(c.Record.Value) - c.WasBytes
	if balance < 0 {
		a.freed.Add(int64(-balance))
	}
	a.grown = min(max(balance, 0), grownBytesMax)
}

// Freed returns approximately how many bytes deletions, smaller values, GC and clearing have freed in Badger since the
// replica was opened. A compaction returns them.
func (m *Machine) Freed() int64 { return m.applier.freed.Load() }

// bypassCache keeps GC from filling the record cache with keys that are unlikely to be read. It
// still uses the records that are cached, and removes those that it deletes.
type bypassCache struct{ *entryBatch }

func (b bypassCache) Get(key []byte) ([]byte, bool, error) {
	if isCurrent(key) && !isPage(key) {
		if r, ok := b.cache.records.Peek(key); ok {
			return r.Value, r.Exists, nil
		}
	}
	return b.Batch.Get(key)
}

func (b bypassCache) Delete(key []byte) {
	if isCurrent(key) {
		b.cache.deleted(key)
	} else {
		b.cache.wrote(key, nil, false)
	}
	b.bytes += len(key) + mvcc.RowBytes
	b.Batch.Delete(key)
}

// Safe returns the safe point. It is raised before the batch that deletes versions below it is
// committed, so it covers all GC visible in a snapshot taken before the call.
func (m *Machine) Safe() op.Timestamp { return op.Timestamp(m.safe.Load()) }

// raiseSafe must be called before versions below the new safe point are deleted from the store.
func (m *Machine) raiseSafe(to op.Timestamp) { m.safe.Store(max(m.safe.Load(), uint64(to))) }

// collected reports whether an operation reads below the safe point, where its result could be
// wrong.
func (m *Machine) collected(at op.Timestamp, o op.Op) bool {
	safe := m.Safe()
	below := at != mvcc.Latest && at < safe
	switch o := o.(type) {
	case *op.ValidateReads:
		return o.Txn < safe // a conflicting version may have been collected
	case *op.ValidateReadsSince:
		return o.Snapshot < safe
	case *op.Changes:
		return below || o.Since < safe // a version after Since may have been collected
	case *op.ExportVersions:
		return below || o.Since < safe
	case *op.Export:
		return below || o.Since > 0 && o.Since < safe // a deletion after Since may have been collected
	}
	return below
}
