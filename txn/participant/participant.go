package participant

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// RecordBytesMax bounds a transaction record, which lists written names and must fit in one
// stored value.
const RecordBytesMax = 512 << 10

// Prewrite writes a transaction's intents and, at the primary or in a parallel commit, its record. Unless
// the result is Done, it writes nothing. The names must be unchanged since the snapshot timestamp, since,
// which equals o.Txn unless the transaction has advanced its snapshot.
func Prewrite(w mvcc.Writer, now op.Timestamp, o *op.Prewrite, since op.Timestamp) (op.Result, error) {
	res, err := ValidateReads(w.Batch, &op.ValidateReads{Txn: o.Txn, Reads: o.Reads}, since)
	if err != nil || !res.Done {
		return res, err
	}
	if o.Part == nil {
		return prewrite(w, now, o, since)
	}
	part := Part{Part: *o.Part, Txn: o.Txn, Primary: o.Primary, Anchor: o.Target(), At: now + op.Timestamp(op.Timestamps(o)) - 1}
	for i := range o.Writes {
		part.Names = append(part.Names, o.Writes[i].Name)
	}
	return part.Apply(w, func(w mvcc.Writer) (op.Result, error) { return prewrite(w, now, o, since) })
}

func prewrite(w mvcc.Writer, now op.Timestamp, o *op.Prewrite, since op.Timestamp) (op.Result, error) {
	record := op.TxnState{Status: op.TxnPending, Deadline: o.Deadline, Names: o.Names}
	bytes, largest := 0, 0
	if o.AtPrimary {
		_, found, err := Load(w.Batch, o.Primary, o.Txn)
		if err != nil {
			return op.Result{}, err
		}
		if found || now > o.Deadline {
			return op.Result{Status: op.Aborted}, nil
		}
		bytes = len(encode(&record))
		if bytes > RecordBytesMax {
			return op.Result{Status: op.TooLarge}, nil
		}
	}
	written := len(o.Writes) - min(int(o.ReadIntents), len(o.Writes))
	for i := range o.Writes {
		prewriteBytes, resolved, err := mvcc.Admit(w.Batch, o.Txn, since, o.Primary, &o.Writes[i])
		if err == nil && o.Pipelined && i < written {
			resolved, err = mvcc.PipelinedResolveBytes(w.Batch, &o.Writes[i])
		}
		if errors.Is(err, mvcc.ErrConflict) || err == op.ErrMalformed {
			return op.ConflictOn(o.Writes[i].Name), nil
		}
		if err != nil {
			return op.Result{}, err
		}
		bytes, largest = bytes+prewriteBytes, max(largest, resolved)
	}
	if err := w.CheckRoom(max(bytes, largest)); err != nil {
		return op.Result{}, err
	}
	put := w.PutIntent
	if o.Pipelined {
		put = w.PutPipelinedIntent
	}
	for i, write := range o.Writes {
		if i == written {
			put = w.PutReadIntent
		}
		if err := put(now, o.Txn, o.Primary, write); err != nil {
			return op.Result{}, err
		}
	}
	if o.AtPrimary {
		save(w.Batch, o.Primary, o.Txn, record)
	}
	return op.Result{Done: true}, nil
}

// ValidateReads validates that a transaction's reads are unchanged at its commit timestamp. The caller must
// ensure that nothing more is written at or below that timestamp.
func ValidateReads(r mvcc.Reader, o *op.ValidateReads, since op.Timestamp) (op.Result, error) {
	for _, seen := range o.Reads {
		same, err := mvcc.Unchanged(r, seen, o.Txn)
		if err != nil {
			return op.Result{}, err
		}
		if !same {
			return op.ConflictOn(seen.Name), nil
		}
	}
	for i := range o.Scans {
		same, err := mvcc.UnchangedRange(r, &o.Scans[i], o.Txn, since, o.At)
		if err != nil {
			return op.Result{}, err
		}
		if !same {
			return op.Result{Status: op.Conflict}, nil
		}
	}
	return op.Result{Done: true}, nil
}

// Resolve commits or removes a transaction's intents on the given names. If they do not all fit in
// the batch, it resolves a prefix and the result is not Done; the caller then sends it again.
func Resolve(w mvcc.Writer, o *op.Resolve) (op.Result, error) {
	var res op.Result
	for _, n := range o.Names {
		found, err := w.Resolve(n, o.Txn, o.Committed, o.At)
		if errors.Is(err, mvcc.ErrNoRoom) && res.Count() > 0 {
			return res, nil
		}
		if err != nil {
			return op.Result{}, err
		}
		if found {
			res.AddCount(1)
		}
	}
	res.Done = true
	return res, nil
}
