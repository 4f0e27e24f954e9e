package node

import (
	"bytes"
	"context"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/txn"
)

// Transaction is a transaction's record, as it was found, or what an intent tells of it.
type Transaction struct {
	ID    op.TxnID
	Home  op.Name
	State op.TxnState // Status 0: it was found by an intent, on the one name in Names
}

// A record is left behind when its coordinator has had leftGrace since the deadline and has not removed it. One that was made by
// somebody who met an intent without a record has no deadline; it stays until no prewrite of its transaction can come any more.
//
// An intent is left behind when intentGrace has passed since it was laid, however old its transaction was by then: the record comes
// within router.RecordDelay of it, or not at all. One that comes later all the same finds a record that says aborted, and is refused.
const (
	leftGrace     = 5 * time.Second
	intentGrace   = router.RecordDelay + leftGrace
	deadlineMax   = 10 * time.Minute
	leftBatchSize = 256
	leftLooked    = 1 << 14 // records looked at in one go
)

// leftList goes round through the records and intents of the store, a batch at a time, so that transactions that can't be ended do
// not keep the others from being found.
type leftList struct {
	record []byte                    // where to go on; nil: at the first
	intent [op.SpaceIdem + 1]op.Name // of which to go on; the zero Name: at the first
}

// LeftTransactions lists transactions in partitions that this node leads whose coordinators seem to be gone: by the records they
// left, and by intents that nobody has resolved for long. Each call goes on where the one before has ended. Time is
// the cluster's, which never jumps: a record that says aborted must outlive every prewrite that is still on its way. It is for one
// goroutine.
func (n *Node) LeftTransactions(ctx context.Context) (left []Transaction, err error) {
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	snap := n.store.Snapshot()
	defer snap.Close()
	if left, err = n.leftRecords(snap, now); err != nil {
		return nil, err
	}
	for sp := op.SpaceKey; sp <= op.SpaceIdem; sp++ {
		intents, err := n.leftIntents(snap, sp, now)
		if err != nil {
			return nil, err
		}
		left = append(left, intents...)
	}
	return left, nil
}

func (n *Node) leftIntents(r mvcc.Reader, sp op.Space, now op.Timestamp) (left []Transaction, err error) {
	from, at := n.left.intent[sp], op.Position{}
	n.left.intent[sp] = op.Name{}
	if from.Space != 0 {
		at = op.Position{Slot: from.Slot(), Name: from.Key}
	}
	err = mvcc.Intents(r, sp, at, func(i op.Intent) (bool, error) {
		if bytes.Equal(i.Name.Key, from.Key) && bytes.Compare(i.Name.Sub, from.Sub) < 0 {
			return true, nil // it has had its turn
		}
		if now <= i.Prewritten.Add(intentGrace.Milliseconds()) || !n.leads(i.Name) {
			return true, nil
		}
		if len(left) == leftBatchSize {
			n.left.intent[sp] = i.Name
			return false, nil
		}
		left = append(left, Transaction{ID: i.Txn, Home: copyName(i.Home), State: op.TxnState{Names: []op.Name{copyName(i.Name)}}})
		return true, nil
	})
	return left, err
}

func (n *Node) leftRecords(r mvcc.Reader, now op.Timestamp) (left []Transaction, err error) {
	lo, hi := storage.Bounds(storage.KindRecord, 0, op.Position{}, op.Position{})
	if n.left.record != nil {
		lo = n.left.record
	}
	n.left.record = nil
	looked := 0
	err = r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		if looked++; looked > leftLooked || len(left) == leftBatchSize {
			n.left.record = append([]byte(nil), key...)
			return false, nil
		}
		home, id, err := storage.ParseRecord(key)
		if err != nil {
			return false, err
		}
		state, err := txn.Decode(append([]byte(nil), value...))
		if err != nil {
			return false, err
		}
		until := state.Deadline.Add(leftGrace.Milliseconds())
		if state.Deadline == 0 {
			until = id.Add(deadlineMax.Milliseconds())
		}
		if txn.Kept(home, &state) || now <= until || !n.leads(home) {
			return true, nil
		}
		left = append(left, Transaction{ID: id, Home: copyName(home), State: state})
		return true, nil
	})
	return left, err
}

// leads tells whether this node believes to lead a name's partition.
func (n *Node) leads(name op.Name) bool {
	r := n.Replica(n.router.Partition(name))
	return r != nil && r.Leads()
}
