package gc

import (
	"context"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/txn/participant"
)

// MinRecordRetention is the shortest time for which any node keeps the record of an interactive
// transaction. After it, no prewrite of the transaction can be accepted, so the record is no longer
// needed to show that the transaction was aborted.
const MinRecordRetention = txnLifetimeMax

const (
	recordsInterval = 5 * time.Second
	recordsBatch    = 512 // The records that one log entry deletes.
)

// collectRecords deletes the records of interactive transactions after their retention, in the
// partitions that this node leads.
func (c *Collector) collectRecords(ctx context.Context) {
	c.poll(ctx, recordsInterval, 10*time.Millisecond, func(now op.Timestamp) (bool, error) {
		before := now.Add(-max(c.cfg.RecordRetention, MinRecordRetention).Milliseconds())
		primaries, err := c.findOldRecords(before)
		if err != nil {
			return false, err
		}
		return c.deleteOldRecords(ctx, primaries, before), nil
	})
}

// deleteOldRecords deletes one batch at each primary key, and reports whether more records remain.
func (c *Collector) deleteOldRecords(ctx context.Context, primaries []op.Name, before op.Timestamp) (more bool) {
	for _, primary := range primaries {
		attempt, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
		out := c.deps.Router.Do(attempt, []op.Op{&op.DeleteOldRecords{Primary: primary, Before: before, Limit: recordsBatch}})[0]
		cancel()
		more = more || out.Err == nil && out.Status == op.OK && !out.Done
	}
	return more
}

// findOldRecords returns the locally led primary keys that have records to delete. The records of
// one key are ordered by start timestamp, so it usually reads only one record per key.
func (c *Collector) findOldRecords(before op.Timestamp) (primaries []op.Name, err error) {
	snap := c.deps.Store.Snapshot()
	defer snap.Close()
	lo, hi := storage.Bounds(storage.KindRecord, 0, op.Position{}, op.Position{})
	err = snap.WalkLive(lo, hi, op.MaxTimestamp, func(key, value []byte) (storage.Visit, error) {
		primary, id, err := storage.ParseRecord(key)
		if err != nil || primary.Space != op.SpaceTxn {
			return storage.Visit{}, err
		}
		state, err := participant.Decode(value)
		if err != nil || id < before && !participant.Retained(primary, &state) {
			return storage.Visit{}, err // The transaction has not finished yet.
		}
		if id < before && c.leadsKey(primary) {
			primaries = append(primaries, primary.Clone())
		}
		return storage.Visit{To: storage.AppendRecord(nil, primary, op.MaxTimestamp)}, nil // Skip the key's other records.
	})
	return primaries, err
}
