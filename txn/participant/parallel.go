package participant

import (
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Part is one part of a parallel commit that a partition applies.
type Part struct {
	op.Part
	Txn             op.TxnID
	Primary, Anchor op.Name
	At              op.Timestamp // the last timestamp of the operation
	Names           []op.Name    // the names that get intents
}

// Apply calls putIntents and writes the part's record. Unless the result is Done, neither writes anything.
func (p *Part) Apply(w mvcc.Writer, putIntents func(mvcc.Writer) (op.Result, error)) (op.Result, error) {
	_, found, err := Load(w.Batch, p.Anchor, p.Txn)
	if err != nil {
		return op.Result{}, err
	}
	if found || p.At > p.Deadline {
		return op.Result{Status: op.Aborted}, nil
	}
	record := &op.TxnState{Status: op.TxnStaging, At: p.At, Deadline: p.Deadline, Names: p.Names, Anchors: p.Anchors, Expiry: p.Expiry}
	if len(p.Anchors) == 0 {
		record.Status, record.Anchors = op.TxnPrepared, []op.Name{p.Primary}
	}
	key, value := storage.AppendRecord(nil, p.Anchor, p.Txn), encode(record)
	if len(value) > RecordBytesMax {
		return op.Result{Status: op.TooLarge}, nil
	}
	if fits := w.Fits; fits != nil {
		w.Fits = func(bytes int) bool { return fits(bytes + len(key) + len(value) + mvcc.RowBytes) }
	}
	res, err := putIntents(w)
	if err != nil || !res.Done {
		return res, err
	}
	if invariants.Enabled {
		assertRecord(p.Txn, record)
	}
	w.Batch.Set(key, value)
	res.Txn = record
	return res, nil
}

// listedBytesMax limits the names that a decision lists.
const listedBytesMax = RecordBytesMax / 2

// Decision returns the outcome of a parallel commit. parts has the records of the parts that were
// applied, beginning with the primary's. The caller must know that no other part can follow.
//
// The transaction commits at the highest timestamp that a part proposes, unless a part is missing or
// something that it has read expires by then. The coordinator and all who recover the transaction
// call Decision, so they agree.
func Decision(id op.TxnID, parts []*op.TxnState) *op.DecideTxn {
	anchors := parts[0].Anchors
	o := &op.DecideTxn{Txn: id, Primary: anchors[0]}
	var expiry op.Timestamp
	for _, p := range parts {
		o.At, expiry = max(o.At, p.At), op.EarlierExpiry(expiry, p.Expiry)
		o.Names = append(o.Names, p.Names...)
	}
	if len(parts) < len(anchors) || expiry != 0 && expiry <= o.At {
		o.At = 0
	}
	if op.Size(o) > listedBytesMax {
		o.Names = op.UnlistedIntents()
	}
	return o
}

// Decide records the outcome of a parallel commit, unless it has one already or its record is gone.
func Decide(w mvcc.Writer, o *op.DecideTxn) (op.Result, error) {
	state, found, err := Load(w.Batch, o.Primary, o.Txn)
	if err != nil || state.Status != op.TxnStaging {
		return op.Result{Found: found, Txn: &state}, err
	}
	from := state.Status
	state.Status, state.At, state.Names = op.TxnCommitted, o.At, o.Names
	if o.At == 0 {
		state.Status = op.TxnAborted
	}
	if len(encode(&state)) > RecordBytesMax {
		state.Names = op.UnlistedIntents()
	}
	return op.Result{Found: true, Txn: &state}, update(w, o.Primary, o.Txn, from, state)
}
