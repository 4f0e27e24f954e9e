package gc

import (
	"bytes"
	"context"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

const (
	expiryInterval = 500 * time.Millisecond
	expiryBatch    = 512
)

// expireKeys deletes expired keys in the partitions that this node leads. Each round continues
// through the whole expiry index, so that keys with intents, which cannot be deleted, do not starve
// the others.
func (c *Collector) expireKeys(ctx context.Context) {
	var from []byte // The position in the expiry index; nil starts a new round.
	c.poll(ctx, expiryInterval, time.Millisecond, func(now op.Timestamp) (bool, error) {
		if from == nil {
			from = storage.AppendExpiryPrefix(nil, 0)
		}
		ops, next, err := c.findExpired(from, now)
		if err != nil {
			return false, err
		}
		from = next
		return c.deleteExpired(ctx, ops) > 0 && next != nil, nil
	})
}

// deleteExpired runs the deletions and returns how many have deleted a key or moved its index
// entry. It does not wait for conflicting transactions. It continues while the disk is nearly full,
// because a disk that is full of expired keys would otherwise stay full.
func (c *Collector) deleteExpired(ctx context.Context, ops []op.Op) (changed int) {
	if len(ops) == 0 || c.deps.Disk.reached(diskVeryLow) {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	for _, out := range c.deps.Router.Try(ctx, ops) {
		if out.Err == nil && (out.Done || out.Found) {
			changed++
		}
	}
	return changed
}

// findExpired scans one page of the expiry index and returns deletions for the keys led here. next is where the next page starts.
// The state machine checks the expiry again at the deletion's own timestamp.
func (c *Collector) findExpired(from []byte, now op.Timestamp) (ops []op.Op, next []byte, err error) {
	snap := c.deps.Store.Snapshot()
	defer snap.Close()
	err = storage.ScanLive(snap, from, storage.AppendExpiryPrefix(nil, now+1), func(key, _ []byte) (bool, error) {
		if len(ops) == expiryBatch {
			next = bytes.Clone(key)
			return false, nil
		}
		_, name, err := storage.ParseExpiry(key)
		if err != nil || !c.leadsKey(name) {
			return err == nil, err
		}
		ts, err := mvcc.CurrentTimestamp(snap, name)
		if err != nil {
			return false, err
		}
		ops = append(ops, &op.DeleteExpired{Name: name.Clone(), TS: ts})
		return true, nil
	})
	return ops, next, err
}
