package mvcc

import (
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// The records of leases change without a new version. Such a change leaves no history and conflicts
// with no transaction. In exchange, a read at an earlier timestamp sees it too.

// Amend replaces the value of a live version and keeps its timestamp and revision. Both values must
// be small enough to be stored inline. If the operation's writes become intents, the value becomes
// an ordinary version.
func (w *Working) Amend(n op.Name, value []byte) error {
	rec, live, err := w.Get(n)
	if err != nil || !live {
		return err
	}
	r := w.find(n)
	if rec.Value = value; r.old.chunks > 0 || len(value) > inlineBytesMax {
		_, err = w.Put(n, rec)
		return err
	}
	w.write(r, rec)
	return nil
}

// amended reports whether the row's write is that of Amend.
func (r *row) amended() bool { return r.next.TS == r.old.TS }

// overwrite stores the current record of a name and leaves the history and the indexes alone.
func (w Writer) overwrite(n op.Name, old *stored, rec Record) {
	w.noteRewrite(n, old, &rec)
	s := stored{Record: rec, early: old.early}
	w.Batch.Set(storage.AppendCurrent(nil, n), s.encode())
	if w.Notify != nil {
		w.Notify(Change{Name: n, Record: rec, WasLive: true, SameRev: true})
	}
}

// AddToCounter changes a counter, a record that exists only while its value is positive. Nothing
// else may write it. A new counter gets the timestamp ts.
func (w Writer) AddToCounter(n op.Name, delta int64, ts op.Timestamp) error {
	s, had, err := load(w.Batch, n)
	if err != nil {
		return err
	}
	if !had {
		s.Record = Record{TS: ts, Rev: 1, Type: op.TypeString}
	}
	sum := CounterValue(s.Record) + delta
	if sum <= 0 {
		w.Batch.Delete(storage.AppendCurrent(nil, n))
		return nil
	}
	s.Value = binary.AppendVarint(nil, sum)
	w.overwrite(n, &s, s.Record)
	return nil
}

// CounterValue returns the value of a counter's record, and 0 for an absent one.
func CounterValue(rec Record) int64 {
	v, _ := binary.Varint(rec.Value)
	return v
}
