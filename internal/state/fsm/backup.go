package fsm

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// exportSeenMax is how many names one call looks at, whatever it finds, so that many that have not changed since the earlier backup are
// no long wait.
const exportSeenMax = 50_000

// export lists what a backup has of a range of names.
func export(v *mvcc.At, o *op.Export) (res op.Result, err error) {
	var last op.Name
	var key []byte // of the name before; positions are between keys, and answers of one sequence have the same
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
		last = clone(n)
		res.Value = op.AppendRow(res.Value, &op.Row{
			Name: n, Type: byte(r.Type), Value: r.Value, Rev: r.Rev, ExpireAt: r.ExpireAt, Deleted: r.Deleted, NoRev: r.NoRev,
		})
		return true, nil
	})
	res.Done = true
	return res, err
}

func (a *applier) importRow(w mvcc.Writer, o *op.Import, ts op.Timestamp) (op.Result, error) {
	a.work.Reset(w.Batch, ts)
	rec := mvcc.Record{Type: mvcc.Type(o.Type), Value: o.Value, Rev: o.Rev, ExpireAt: o.ExpireAt, Deleted: o.Deleted, NoRev: o.NoRev}
	if err := a.work.Import(o.Name, rec); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true}, a.work.Flush(w)
}
