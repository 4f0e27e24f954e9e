package gc

import (
	"bytes"
	"context"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/txn/participant"
)

// Transaction is an abandoned transaction.
type Transaction struct {
	ID      op.TxnID
	Primary op.Name
	// State is the record at Primary, which is the anchor of a part if Status is op.TxnPrepared. If the
	// transaction was found by an intent, Status is 0 and Names holds only the key of that intent.
	State op.TxnState
}

// A record is abandoned if its coordinator has not deleted it RecordAbandonDelay after the deadline. An
// aborted record that a reader wrote for an intent without a record has no deadline. It stays for
// txnLifetimeMax, after which no prewrite of its transaction can arrive.
//
// An intent is abandoned intentAbandonDelay after its prewrite, regardless of the transaction's age. The
// record is written within router.RecordDelay of the intent or not at all. Both times grow by that for a commit.
// If the record comes later all the same, it finds an aborted record and is refused.
const (
	RecordAbandonDelay = 5 * time.Second
	intentAbandonDelay = router.RecordDelay + RecordAbandonDelay
	txnLifetimeMax     = 10 * time.Minute

	abandonedBatch   = 256     // The results per call, for records and for each space of intents.
	abandonedScanMax = 1 << 14 // The records that one call reads.
)

// An aborted record outlasts the time after which its intent counts as abandoned.
const _ = uint64(txnLifetimeMax - intentAbandonDelay - pace.CommitMax)

// abandonedCursor is where the next scan continues. The scans go round the store, so that
// transactions that cannot be finished do not hide the others. Zero values mean the beginning.
type abandonedCursor struct {
	record []byte
	intent [op.SpaceAttach + 1]op.Name
}

// AbandonedTransactions returns a batch of transactions whose coordinators seem to be gone, found
// by their records and intents in the partitions that this node leads. Each call continues where
// the previous one stopped. It must not be called concurrently.
//
// Ages are measured in TSO timestamps, because the wall clock may jump and an aborted record must
// outlive every prewrite in flight.
func (c *Collector) AbandonedTransactions(ctx context.Context) (found []Transaction, err error) {
	now, err := c.deps.Router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	snap := c.deps.Store.Snapshot()
	defer snap.Close()
	if found, err = c.abandonedRecords(snap, now); err != nil {
		return nil, err
	}
	for _, space := range op.DataSpaces {
		intents, err := c.abandonedIntents(snap, space, now)
		if err != nil {
			return nil, err
		}
		found = append(found, intents...)
	}
	return found, nil
}

func (c *Collector) abandonedIntents(r mvcc.Reader, space op.Space, now op.Timestamp) (found []Transaction, err error) {
	from, at := c.abandoned.intent[space], op.Position{}
	c.abandoned.intent[space] = op.Name{}
	if from.Space != 0 {
		at = op.Position{Slot: from.Slot(), Name: from.Key}
	}
	delay := intentAbandonDelay + c.deps.Router.Pace().Commit()
	err = mvcc.Intents(r, space, at, func(i op.Intent) (bool, error) {
		if bytes.Equal(i.Name.Key, from.Key) && bytes.Compare(i.Name.Sub, from.Sub) < 0 {
			return true, nil // The previous call covered it.
		}
		if now <= i.Prewritten.Add(delay.Milliseconds()) || !c.leadsKey(i.Name) {
			return true, nil
		}
		if len(found) == abandonedBatch {
			c.abandoned.intent[space] = i.Name
			return false, nil
		}
		found = append(found, Transaction{ID: i.Txn, Primary: i.Primary.Clone(), State: op.TxnState{Names: []op.Name{i.Name.Clone()}}})
		return true, nil
	})
	return found, err
}

func (c *Collector) abandonedRecords(r mvcc.Reader, now op.Timestamp) (found []Transaction, err error) {
	lo, hi := storage.Bounds(storage.KindRecord, 0, op.Position{}, op.Position{})
	if c.abandoned.record != nil {
		lo = c.abandoned.record
	}
	c.abandoned.record = nil
	scanned := 0
	err = storage.ScanLive(r, lo, hi, func(key, value []byte) (bool, error) {
		if scanned++; scanned > abandonedScanMax || len(found) == abandonedBatch {
			c.abandoned.record = bytes.Clone(key)
			return false, nil
		}
		primary, id, err := storage.ParseRecord(key)
		if err != nil {
			return false, err
		}
		state, err := participant.Decode(bytes.Clone(value))
		if err != nil {
			return false, err
		}
		until := state.Deadline.Add(RecordAbandonDelay.Milliseconds())
		if state.Deadline == 0 {
			until = id.Add(txnLifetimeMax.Milliseconds())
		}
		if !participant.Retained(primary, &state) && now > until && c.leadsKey(primary) {
			found = append(found, Transaction{ID: id, Primary: primary.Clone(), State: state})
		}
		return true, nil
	})
	return found, err
}
