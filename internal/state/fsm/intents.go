package fsm

import (
	"kahuna/internal/op"
	"kahuna/mvcc"
)

const (
	// foundBytesMax limits the results of FindIntents and BeginFlush, in which a name counts as a row.
	foundBytesMax = 512 << 10
	// intentSpacesMax is above the number of every name space.
	intentSpacesMax = 16
)

// findIntents lists the first intents of a transaction in a range.
func findIntents(r mvcc.Reader, o *op.FindIntents) (op.Result, error) {
	found, bytes := &op.TxnState{Status: op.TxnPending}, 0
	for space := op.SpaceKey; space < intentSpacesMax && bytes < foundBytesMax; space++ {
		err := mvcc.Intents(r, space, o.From, func(i op.Intent) (bool, error) {
			if !InRange(i.Name.Key, o.From, o.To) {
				return false, nil
			}
			if i.Txn == o.Txn {
				found.Names = append(found.Names, i.Name)
				bytes += mvcc.RowBytes + len(i.Name.Key) + len(i.Name.Sub)
			}
			return bytes < foundBytesMax, nil
		})
		if err != nil {
			return op.Result{}, err
		}
	}
	return op.Result{Done: true, Txn: found}, nil
}
