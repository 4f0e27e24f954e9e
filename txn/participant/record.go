package participant

import (
	"bytes"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

const recordFormat = 1

// Load reads a transaction record.
func Load(r mvcc.Reader, primary op.Name, id op.TxnID) (state op.TxnState, found bool, err error) {
	b, found, err := r.Get(storage.AppendRecord(nil, primary, id))
	if err != nil || !found {
		return state, false, err
	}
	state, err = Decode(b)
	return state, err == nil, err
}

// Decode decodes a stored transaction record.
func Decode(b []byte) (op.TxnState, error) {
	if len(b) == 0 || b[0] != recordFormat {
		return op.TxnState{}, mvcc.ErrDamaged
	}
	state, err := op.DecodeTxn(bytes.Clone(b[1:])) // the state outlives the batch
	if err != nil {
		return op.TxnState{}, mvcc.ErrDamaged
	}
	return state, nil
}

func save(b mvcc.Batch, primary op.Name, id op.TxnID, state op.TxnState) {
	if invariants.Enabled {
		assertRecord(id, &state)
	}
	b.Set(storage.AppendRecord(nil, primary, id), encode(&state))
}

// update stores a decision. from is the status of the stored record, or 0 if there is none.
func update(w mvcc.Writer, primary op.Name, id op.TxnID, from op.TxnStatus, state op.TxnState) error {
	if invariants.Enabled {
		assertDecision(id, from, state.Status)
	}
	return store(w, primary, id, state)
}

// store is save if the batch has room. A record may be much larger than the operation that changes it.
func store(w mvcc.Writer, primary op.Name, id op.TxnID, state op.TxnState) error {
	if invariants.Enabled {
		assertRecord(id, &state)
	}
	key, value := storage.AppendRecord(nil, primary, id), encode(&state)
	if err := w.CheckRoom(len(key) + len(value) + mvcc.RowBytes); err != nil {
		return err
	}
	w.Batch.Set(key, value)
	return nil
}

func encode(state *op.TxnState) []byte { return op.AppendTxn([]byte{recordFormat}, state) }

// CommitRecord commits a transaction if its record is pending and the deadline has not passed. This is
// the commit point.
func CommitRecord(w mvcc.Writer, now op.Timestamp, o *op.CommitRecord) (op.Result, error) {
	state, found, err := Load(w.Batch, o.Primary, o.Txn)
	if err != nil {
		return op.Result{}, err
	}
	switch {
	case found && state.Status == op.TxnCommitted:
		return op.Result{Done: true, TS: state.At}, nil
	case !found || state.Status == op.TxnAborted || now > state.Deadline:
		return op.Result{Status: op.Aborted}, nil
	}
	from := state.Status
	state.Status, state.At = op.TxnCommitted, o.At
	if err := update(w, o.Primary, o.Txn, from, state); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true, TS: o.At}, nil
}

// CheckCommit returns why a CommitMulti, whose other writes take the given bytes, must not commit at a
// timestamp, or op.OK. It returns op.Aborted if the deadline has passed or a record exists, which
// means that another operation has pushed the transaction.
func CheckCommit(w mvcc.Writer, at op.Timestamp, o *op.CommitMulti, bytes int) (why op.Status, err error) {
	_, found, err := Load(w.Batch, o.Primary, o.Txn)
	switch {
	case err != nil:
		return 0, err
	case found || at > o.Deadline:
		return op.Aborted, nil
	case o.EarliestExpiry > 0 && o.EarliestExpiry <= at:
		return op.Conflict, nil
	}
	record := len(encode(committed(at, o)))
	if record > RecordBytesMax {
		return op.TooLarge, nil
	}
	return op.OK, w.CheckRoom(bytes + record + mvcc.RowBytes)
}

// Commit writes the committed record of a CommitMulti that was not refused.
func Commit(b mvcc.Batch, at op.Timestamp, o *op.CommitMulti) {
	save(b, o.Primary, o.Txn, *committed(at, o))
}

func committed(at op.Timestamp, o *op.CommitMulti) *op.TxnState {
	return &op.TxnState{Status: op.TxnCommitted, At: at, Deadline: o.Deadline, Names: o.Names}
}

// Push returns the status of a transaction. It first aborts one that has no record, that is pending
// past its deadline, or that is undecided and given up by its coordinator.
func Push(w mvcc.Writer, now op.Timestamp, o *op.PushTxn) (op.Result, error) {
	state, found, err := Load(w.Batch, o.Primary, o.Txn)
	if err != nil {
		return op.Result{}, err
	}
	if !found || o.Abort && !state.Status.Final() || state.Status == op.TxnPending && now > state.Deadline {
		from := state.Status
		state.Status, state.At = op.TxnAborted, 0
		if err := update(w, o.Primary, o.Txn, from, state); err != nil {
			return op.Result{}, err
		}
	}
	return op.Result{Done: true, Txn: &state}, nil
}

// Extend moves the deadline of a pending record. It may do so after the deadline, because an operation that finds a record
// overdue acts only after Push has aborted it.
func Extend(w mvcc.Writer, now op.Timestamp, o *op.ExtendTxn) (op.Result, error) {
	state, _, err := Load(w.Batch, o.Primary, o.Txn)
	if err != nil || state.Status != op.TxnPending {
		return op.Result{}, err
	}
	state.Deadline = max(state.Deadline, min(now.Add(o.Milli), o.Limit))
	return op.Result{Done: true}, store(w, o.Primary, o.Txn, state)
}

// DeleteRecord deletes the record of a finished transaction whose intents are all resolved. The record of
// an interactive transaction is retained for TXNSTATUS, without its names.
func DeleteRecord(b mvcc.Batch, o *op.DeleteRecord) (op.Result, error) {
	state, found, err := Load(b, o.Primary, o.Txn)
	if err != nil || !found || state.Status == op.TxnPending {
		return op.Result{}, err
	}
	if o.Primary.Space == op.SpaceTxn {
		state.Names = nil
		save(b, o.Primary, o.Txn, state)
	} else {
		b.Delete(storage.AppendRecord(nil, o.Primary, o.Txn))
	}
	return op.Result{Done: true}, nil
}

// Retained reports whether a record is retained only for TXNSTATUS, with nothing left to resolve.
func Retained(primary op.Name, state *op.TxnState) bool {
	return primary.Space == op.SpaceTxn && state.Status.Final() && len(state.Names) == 0
}

// DeleteOldRecords deletes retained records, oldest first. The caller must ensure that no prewrite of
// these transactions can still arrive.
func DeleteOldRecords(w mvcc.Writer, o *op.DeleteOldRecords) (op.Result, error) {
	b, bytes := w.Batch, 0
	var old [][]byte
	res := op.Result{Done: true}
	lo, hi := storage.AppendRecord(nil, o.Primary, 0), storage.AppendRecord(nil, o.Primary, o.Before)
	err := storage.ScanLive(b, lo, hi, func(key, value []byte) (bool, error) {
		state, err := Decode(value)
		if err != nil || !Retained(o.Primary, &state) {
			return err == nil, err
		}
		if len(old) == int(o.Limit) {
			res.Done = false
			return false, nil
		}
		old = append(old, append([]byte(nil), key...))
		bytes += len(key) + mvcc.RowBytes
		return true, nil
	})
	if err != nil {
		return op.Result{}, err
	}
	if err := w.CheckRoom(bytes); err != nil {
		return op.Result{}, err
	}
	for _, key := range old {
		b.Delete(key)
	}
	res.SetCount(int64(len(old)))
	return res, nil
}
