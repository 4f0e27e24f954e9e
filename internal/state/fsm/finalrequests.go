package fsm

import (
	"bytes"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// FinalRequests is the deduplication table of a subsumed partition. That partition has applied no write
// since its freeze, so the copy of any replica decides the outcome of every request that was sent to it.
// It is immutable.
type FinalRequests struct {
	table dedupTable
	rows  copiedRows
}

// copiedRows holds rows of the store in memory.
type copiedRows map[string][]byte

func (c copiedRows) Get(key []byte) (value []byte, found bool, err error) {
	value, found = c[string(key)]
	return value, found, nil
}

func loadFinalRequests(r mvcc.Reader, id uint32) (*FinalRequests, error) {
	table, err := loadDedupTable(r, id)
	if err != nil {
		return nil, err
	}
	f := &FinalRequests{table: table, rows: copiedRows{}}
	lo := storage.AppendPartition(nil, id, whatDedup)
	err = r.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		f.rows[string(key)] = bytes.Clone(value)
		return true, nil
	})
	return f, err
}

// Partition returns the id of the subsumed partition.
func (f *FinalRequests) Partition() uint32 { return f.table.id }

// Results returns what the frozen partition would return for a forwarded message: the recorded results
// of a message that it has applied, and otherwise Moved.
func (f *FinalRequests) Results(id RequestID, batches []RequestBatch) []op.Result {
	ops := slices.Concat(batches...)
	if results, known := f.lookup(id, len(ops)); known {
		return results
	}
	results := slices.Repeat([]op.Result{{Status: op.Moved}}, len(ops))
	for i, o := range ops {
		cancel, ok := o.(*op.CancelRequest)
		if !ok {
			continue
		}
		results[i] = op.Result{Found: true}
		shipped := RequestID{Incarnation: cancel.Request.Incarnation, Slot: cancel.Request.Slot, Seq: cancel.Request.Seq}
		if recorded, known := f.lookup(shipped, 1); known {
			results[i] = cancelled(recorded[0])
		}
	}
	return results
}

// lookup is that of dedupTable. The results of a damaged row are Unknown.
func (f *FinalRequests) lookup(id RequestID, count int) (results []op.Result, known bool) {
	results, known, err := f.table.lookup(f.rows, &id, count)
	if err != nil {
		return slices.Repeat([]op.Result{{Status: op.Unknown}}, count), true
	}
	return results, known
}
