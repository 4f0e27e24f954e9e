package fsm

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// exportSeenMax limits the number of keys that one Export examines, so that a long run of keys
// unchanged since the previous backup cannot make it slow.
const exportSeenMax = 50_000

// exportPage collects one page of an export.
type exportPage struct {
	res      op.Result
	bytesMax int
	last     op.Name // The name of the last row.
	seen     int
	// key is the previous key. The limit on examined keys must not end a page between the names of
	// one key, such as the holder records of a lock, because they share a position.
	key []byte
}

// stop reports whether the page has examined enough keys, and then ends it before next.
func (p *exportPage) stop(next op.Name) bool {
	if p.seen++; p.seen > exportSeenMax && !bytes.Equal(next.Key, p.key) {
		p.res.Next = &op.Position{Slot: next.Slot(), Name: clip(next.Key)}
		return true
	}
	p.key = append(p.key[:0], next.Key...)
	return false
}

// admit reports whether the page takes a row for a record. If it is full, it ends after the last row.
func (p *exportPage) admit(n op.Name, r mvcc.Record, at op.Timestamp) (bool, error) {
	if len(p.res.Value) > 0 && len(p.res.Value) >= p.bytesMax {
		p.res.Next = &op.Position{Slot: p.last.Slot(), Name: p.last.Key}
		return false, nil
	}
	p.last = n.Clone()
	err := checkExportedLock(n, r, at)
	return err == nil, err
}

func rowOf(n op.Name, r mvcc.Record) op.Row {
	return op.Row{
		Name: n, Type: r.Type, Value: r.Value, Rev: r.Rev, ExpireAt: r.ExpireAt, Deleted: r.Deleted, NoRev: r.NoRev, Lease: r.Lease,
	}
}

// export returns the backup rows of a range.
func export(v *mvcc.At, o *op.Export) (op.Result, error) {
	p := exportPage{res: op.Result{Done: true}, bytesMax: int(o.MaxBytes)}
	err := v.Export(o.Space, o.From, o.To, o.After, o.Since, p.stop, func(n op.Name, r mvcc.Record) (bool, error) {
		ok, err := p.admit(n, r, v.Now())
		if ok {
			row := rowOf(n, r)
			p.res.Value = op.AppendRow(p.res.Value, &row)
		}
		return ok, err
	})
	return p.res, err
}

// exportVersions returns the backup rows of a range with all their recent versions.
func exportVersions(v *mvcc.At, o *op.ExportVersions) (op.Result, error) {
	p := exportPage{res: op.Result{Done: true}, bytesMax: int(o.MaxBytes)}
	err := v.ExportVersions(o, p.stop, func(n op.Name, r mvcc.Record, lost bool) (bool, error) {
		ok, err := p.admit(n, r, v.Now())
		if ok {
			p.res.Value = op.AppendRowVersion(p.res.Value, &op.RowVersion{Row: rowOf(n, r), TS: r.TS, Lost: lost})
		}
		return ok, err
	})
	return p.res, err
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
	rec := mvcc.Record{Type: o.Type, Value: value, Rev: o.Rev, ExpireAt: o.ExpireAt, Deleted: o.Deleted, NoRev: o.NoRev, Lease: o.Lease}
	if err := a.work.Import(o.Name, rec); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true}, a.work.Flush(w)
}
