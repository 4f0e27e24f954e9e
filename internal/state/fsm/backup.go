package fsm

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// exportSeenMax limits the number of keys that one Export examines, so that a long run of keys
// unchanged since the previous backup cannot make it slow.
const exportSeenMax = 50_000

// export returns the backup rows of a range.
func export(v *mvcc.At, o *op.Export) (res op.Result, err error) {
	var last op.Name
	// The previous key. A page must not end between the idempotency records of one sequence,
	// or the holder records of one lock, because they share a position.
	var key []byte
	seen := 0
	stop := func(next op.Name) bool {
		if seen++; seen > exportSeenMax && !bytes.Equal(next.Key, key) {
			res.Next = &op.Position{Slot: next.Slot(), Name: clip(next.Key)}
			return true
		}
		key = append(key[:0], next.Key...)
		return false
	}
	err = v.Export(o.Space, o.From, o.To, o.After, o.Since, stop, func(n op.Name, r mvcc.Record) (bool, error) {
		if len(res.Value) > 0 && len(res.Value) >= int(o.MaxBytes) {
			res.Next = &op.Position{Slot: last.Slot(), Name: last.Key}
			return false, nil
		}
		if err := checkExportedLock(n, r, v.Now()); err != nil {
			return false, err
		}
		last = clone(n)
		res.Value = op.AppendRow(res.Value, &op.Row{
			Name: n, Type: byte(r.Type), Value: r.Value, Rev: r.Rev, ExpireAt: r.ExpireAt, Deleted: r.Deleted, NoRev: r.NoRev,
			Lease: r.Lease,
		})
		return true, nil
	})
	res.Done = true
	return res, err
}

func (a *applier) importRow(w mvcc.Writer, o *op.Import, ts op.Timestamp) (op.Result, error) {
	if op.IsCounter(o.Name) {
		return op.Result{Done: true}, nil // Importing the attachments counts them again.
	}
	a.work.Reset(w.Batch, ts)
	value, err := a.startLeases(o.Name, o.Value, 0, ts)
	if err != nil {
		return op.Result{}, err
	}
	rec := mvcc.Record{Type: mvcc.Type(o.Type), Value: value, Rev: o.Rev, ExpireAt: o.ExpireAt, Deleted: o.Deleted, NoRev: o.NoRev,
		Lease: o.Lease}
	if err := a.work.Import(o.Name, rec); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true}, a.work.Flush(w)
}
