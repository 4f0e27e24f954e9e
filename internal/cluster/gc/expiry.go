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

	// Most rounds start at the first key that the previous round found, or expiryLookbackMS before
	// that round if that is earlier. Starting at the beginning would step over the deletion markers
	// of all expired keys until the store is compacted, which may be never on an idle node. Keys
	// that appear behind the start, as with a new replica, wait for one of the full rounds.
	expiryLookbackMS = 10_000
	fullRoundEvery   = 20
)

// expireKeys deletes expired keys in the partitions that this node leads. Each round continues
// through the whole expiry index, so that keys with intents, which cannot be deleted, do not starve
// the others.
func (c *Collector) expireKeys(ctx context.Context) {
	var start expiryStart
	var from []byte // The position in the expiry index; nil starts a new round.
	c.poll(ctx, expiryInterval, time.Millisecond, func(now op.Timestamp) (bool, error) {
		if from == nil {
			from = start.next()
		}
		ops, first, next, err := c.findExpired(from, now)
		if err != nil {
			return false, err
		}
		start.observe(first, now)
		from = next
		return c.deleteExpired(ctx, ops) > 0 && next != nil, nil
	})
}

// expiryStart chooses where each round starts in the expiry index.
type expiryStart struct {
	rounds int
	first  []byte // The start of the next round; nil until the current round has scanned.
}

// next returns the start of a new round.
func (s *expiryStart) next() []byte {
	from := s.first
	if s.rounds%fullRoundEvery == 0 || from == nil {
		from = storage.AppendExpiryPrefix(nil, 0)
	}
	s.rounds++
	s.first = nil
	return from
}

// observe records the first index key of a page, or nil for an empty page. Only the first page of a
// round counts.
func (s *expiryStart) observe(first []byte, now op.Timestamp) {
	if s.first != nil {
		return
	}
	s.first = storage.AppendExpiryPrefix(nil, now.Add(-expiryLookbackMS))
	if first != nil && bytes.Compare(first, s.first) < 0 {
		s.first = first
	}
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

// findExpired scans one page of the expiry index and returns deletions for the keys led here. first
// is the first index key found, whichever node leads it, and next is where the next page starts.
// The state machine checks the expiry again at the deletion's own timestamp.
func (c *Collector) findExpired(from []byte, now op.Timestamp) (ops []op.Op, first, next []byte, err error) {
	snap := c.deps.Store.Snapshot()
	defer snap.Close()
	err = snap.Scan(from, storage.AppendExpiryPrefix(nil, now+1), false, true, func(key, _ []byte) (bool, error) {
		if first == nil {
			first = bytes.Clone(key)
		}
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
	return ops, first, next, err
}
