package coord

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/txn/commit"
)

// receipt identifies the record by which a message of shared jobs takes effect at most once.
//
// The transaction that runs the message also writes the record, with the replies. A sender that gets no response
// runs a transaction on the same record. It either finds the replies, or writes the record without any, which bars
// the message. Both are ordinary transactions, so they are serializable, and exactly one of them writes first.
//
// The record is an idempotency record under a key that no client uses. Its value is the Seq of the request and the
// replies. A slot of the sender has one message in flight, so the slot's later messages overwrite the record. It
// expires at until, and neither transaction may commit from then on.
//
// Nodes exchange it in the order of its fields.
type receipt struct {
	key     []byte
	until   op.Timestamp
	request op.RequestID `codec:"-"`
}

const (
	// receiptLifetime is how long a record lasts, in addition to the request timeout.
	receiptLifetime = 2 * time.Minute
	// receiptMargin is the least lifetime that must remain. A message that is about to expire would make the
	// other messages of its commit conflict.
	receiptMargin = 30 * time.Second
	// receiptPause is the time between attempts to read or write the record of a lost message.
	receiptPause = 20 * time.Millisecond
	// receiptKeyTries limits the search for a key in one of the message's partitions.
	receiptKeyTries = 1 << 12

	// A sender can read the record after the longest wait for the response, and a commit ends within the margin.
	_ = uint64(receiptLifetime - keyqueue.WaitMax - backgroundTimeout - receiptMargin)
	_ = uint64(receiptMargin - defaultDeadline - pace.CommitMax)
)

// errReceiptExpired means that the record of a message may have expired, so that its absence proves nothing.
var errReceiptExpired = errors.New("coord: the receipt of a message has expired")

// newReceipt returns the receipt of a request. Its key is in a partition of keys if possible, so that the message
// depends on no other.
func (c *Coordinator) newReceipt(id op.RequestID, now op.Timestamp, keys [][]byte) receipt {
	used := map[uint32]bool{}
	for _, key := range keys {
		used[c.router.Partition(op.Key(key))] = true
	}
	r := receipt{until: now.Add((receiptLifetime + c.router.Timeout()).Milliseconds()), request: id}
	for i := range receiptKeyTries {
		r.key = fmt.Appendf(r.key[:0], "receipt:%d:%d:%d", id.Incarnation, id.Slot, i)
		if used[c.router.Partition(op.Key(r.key))] {
			break
		}
	}
	return r
}

// name has no idempotency key, unlike every record of a sequence.
func (r receipt) name() op.Name { return op.Name{Space: op.SpaceIdem, Key: r.key} }

// readReceipt reports whether the record bars the message, and returns the replies if the message has run.
func (t *tx) readReceipt(ctx context.Context, r receipt) (replies []byte, barred bool, err error) {
	stored, live, err := view{t: t, ctx: ctx}.Get(r.name())
	if err != nil {
		return nil, false, err
	}
	if live && len(stored.Value) >= 8 {
		seq := binary.BigEndian.Uint64(stored.Value)
		if seq == r.request.Seq {
			return stored.Value[8:], true, nil
		}
		barred = seq > r.request.Seq
	}
	if !barred && t.snap.Add(receiptMargin.Milliseconds()) >= r.until {
		return nil, false, errReceiptExpired
	}
	return nil, barred, nil
}

// writeReceipt writes the record of a message that readReceipt has not barred.
func (t *tx) writeReceipt(ctx context.Context, r receipt, replies []byte) error {
	v := view{t: t, ctx: ctx}
	earlier, _, err := v.Get(r.name())
	if err != nil {
		return err
	}
	t.set.expireAt(r.until)
	value := append(binary.BigEndian.AppendUint64(nil, r.request.Seq), replies...)
	_, err = v.Put(r.name(), mvcc.Record{Type: op.TypeString, Value: value, ExpireAt: max(r.until, earlier.ExpireAt)})
	return err
}

// checkReceipt returns an error, and leaves nothing in the transaction, if a message must not run.
func (t *tx) checkReceipt(ctx context.Context, r receipt) error {
	t.set.beginStep()
	_, barred, err := t.readReceipt(ctx, r)
	if barred {
		err = commit.ErrInDoubt // A sender that still waits must read the record.
	}
	if err != nil {
		t.set.undoStep(true)
	}
	return err
}

// cancelReceipt determines the outcome of a message whose response was lost. The result is that of
// sharing.receive, and the only error is partition.ErrUncertain.
func (c *Coordinator) cancelReceipt(ctx context.Context, r receipt) (res op.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, backgroundTimeout)
	defer cancel()
	job := &Job{Run: func(d Doer) error {
		t := d.(*tx)
		replies, barred, err := t.readReceipt(ctx, r)
		res = op.Result{Done: len(replies) > 0, Value: replies}
		if err != nil || barred {
			return err
		}
		return t.writeReceipt(ctx, r, nil)
	}}
	// The node that has failed may also have led the record's partition, which can abort an attempt.
	for until := time.Now().Add(c.paced(c.o.Retry)); ; {
		x := c.newExecution(job)
		x.declined = ^pathSnapshot
		if _, err = x.run(ctx); err == nil {
			return res, nil
		}
		if err == errReceiptExpired || time.Now().After(until) || !clock.Pause(ctx, receiptPause) {
			return op.Result{}, partition.ErrUncertain
		}
	}
}
