package router

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/op"
)

// IntentResolver resolves the intents that block one request. The zero value is ready to use.
type IntentResolver struct {
	alone []op.TxnID // transactions whose intents were met and that had no record
}

// Resolve ends the intent of a transaction that somebody met, the way its record says. A transaction past its deadline is ended
// as aborted. pending: it has not ended and may go on. Else the operation that met it is to look again.
func (t *IntentResolver) Resolve(ctx context.Context, r *Router, intent *op.Intent) (pending bool, err error) {
	state, err := r.record(ctx, intent)
	if err != nil {
		return false, err
	}
	if state == nil {
		// A record goes when the last intent is resolved: if this is why it is not there, the intent is not there any more either.
		// It is meant to have no record only when it is met again after that was seen. Else each who comes late would leave a
		// record behind that says aborted.
		if !slices.Contains(t.alone, intent.Txn) {
			t.alone = append(t.alone, intent.Txn)
			return false, nil
		}
		if pending, err = r.young(ctx, intent); pending || err != nil {
			return pending, err
		}
		if state, err = r.end(ctx, intent); err != nil {
			return false, err
		}
	}
	if state.Status == op.TxnPending {
		return true, nil
	}
	return false, r.resolve(ctx, intent, state)
}

// record reads the record of a transaction, which is ended first if its deadline has passed; nil when there is none.
func (r *Router) record(ctx context.Context, intent *op.Intent) (*op.TxnState, error) {
	out := r.Do(ctx, []op.Op{&op.TxnRead{Txn: intent.Txn, Home: intent.Home}})[0]
	if out.Err != nil || !out.Found {
		return nil, out.Err
	}
	if out.Txn.Status != op.TxnPending {
		return out.Txn, nil
	}
	now, err := r.Now(ctx, 1)
	if err != nil || now <= out.Txn.Deadline {
		return out.Txn, err
	}
	return r.end(ctx, intent)
}

// RecordDelay is how long after an intent was laid its transaction may still be about to make its record: the intents of some come first.
const RecordDelay = 2 * time.Second

// young tells whether a transaction without a record is to be given time to make it. It may have begun long before it laid anything.
func (r *Router) young(ctx context.Context, intent *op.Intent) (bool, error) {
	now, err := r.Now(ctx, 1)
	return now <= intent.Prewritten.Add(RecordDelay.Milliseconds()), err
}

// end asks for the end of a transaction that has no record, or whose deadline has passed.
func (r *Router) end(ctx context.Context, intent *op.Intent) (*op.TxnState, error) {
	out := r.Do(ctx, []op.Op{&op.Settle{Txn: intent.Txn, Home: intent.Home}})[0]
	return out.Txn, out.Err
}

// resolve ends the intent that was met, and with it those on other names of its partition that the record tells of.
func (r *Router) resolve(ctx context.Context, intent *op.Intent, state *op.TxnState) error {
	names := []op.Name{intent.Name}
	id := r.Partition(intent.Name)
	for _, n := range state.Names {
		if !n.Equal(intent.Name) && r.Partition(n) == id {
			names = append(names, n)
		}
	}
	return r.Do(ctx, []op.Op{&op.Resolve{Txn: intent.Txn, Names: names, Committed: state.Status == op.TxnCommitted, At: state.At}})[0].Err
}
