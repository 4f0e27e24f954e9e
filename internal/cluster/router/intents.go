package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/op"
	"kahuna/txn/staging"
)

// IntentResolver resolves the intents that block one request. The zero value is ready to use.
type IntentResolver struct {
	// The intents that were found without a record, and with a staging one.
	withoutRecord, staging intentSet
}

// Resolve resolves an intent according to its transaction's record, and aborts the transaction if
// it is past its deadline. If pending is true, the transaction is still running. Otherwise the
// caller should retry the blocked operation.
func (t *IntentResolver) Resolve(ctx context.Context, r *Router, intent *op.Intent) (pending bool, err error) {
	state, err := readRecord(ctx, r, intent)
	if err != nil {
		return false, err
	}
	switch {
	case state == nil:
		// A record is deleted after its last intent has been resolved, so a missing record usually
		// means that the intent is gone too. The transaction has no record only if the intent is
		// found again after this check. Without the second look, every late reader would leave an
		// aborted record behind.
		if t.withoutRecord.add(intent) {
			return false, nil
		}
		pending, err = mayCreateRecord(ctx, r, intent)
		if pending || err != nil {
			return pending, err
		}
		state, err = pushTxn(ctx, r, intent)
	case state.Status == op.TxnStaging:
		if t.staging.add(intent) { // The coordinator is usually about to resolve it.
			return false, nil
		}
		// While a part's partition is unavailable, the coordinator may still abort the transaction.
		attempt, cancel := pace.WithTimeout(ctx, r.AttemptTimeout(), r.pace.Commit)
		defer cancel()
		state, err = staging.Recover(attempt, r, intent.Txn, state)
	}
	switch {
	case errors.Is(err, staging.ErrRejected):
		return false, fmt.Errorf("%w: %w", ErrTryAgain, err)
	case err != nil || state == nil:
		return false, err
	case !state.Status.Final():
		return true, nil
	}
	return false, resolveIntents(ctx, r, intent, state)
}

type intentSet []*op.Intent

// add adds an intent, and reports whether it is new.
func (s *intentSet) add(intent *op.Intent) bool {
	same := func(i *op.Intent) bool { return i.Txn == intent.Txn && i.Name.Equal(intent.Name) }
	if slices.ContainsFunc(*s, same) {
		return false
	}
	*s = append(*s, intent)
	return true
}

// readRecord returns the record of an intent's transaction, or nil if there is none. It first
// aborts a transaction that is past its deadline.
func readRecord(ctx context.Context, r *Router, intent *op.Intent) (*op.TxnState, error) {
	out := r.Do(ctx, []op.Op{&op.TxnRead{Txn: intent.Txn, Primary: intent.Primary}})[0]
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
	return pushTxn(ctx, r, intent)
}

// RecordDelay is how long after writing an intent a transaction may still create its record, in addition to the
// majority's time for a commit. Some transactions write intents first.
const RecordDelay = 2 * time.Second

// mayCreateRecord reports whether a transaction without a record is within RecordDelay. The delay
// counts from the prewrite, because the transaction may have started much earlier.
func mayCreateRecord(ctx context.Context, r *Router, intent *op.Intent) (bool, error) {
	now, err := r.Now(ctx, 1)
	return now <= intent.Prewritten.Add((RecordDelay + r.pace.MajorityCommit()).Milliseconds()), err
}

// pushTxn aborts a transaction that has no record or is past its deadline, and returns its state.
func pushTxn(ctx context.Context, r *Router, intent *op.Intent) (*op.TxnState, error) {
	out := r.Do(ctx, []op.Op{&op.PushTxn{Txn: intent.Txn, Primary: intent.Primary}})[0]
	return out.Txn, out.Err
}

// ResolveNamesMax limits the names of one op.Resolve, which delays the other writes of its partition.
const ResolveNamesMax = 500

// resolveIntents resolves an intent, together with the next intents in its partition that the record
// lists. If the record lists none, it searches the partition for them.
func resolveIntents(ctx context.Context, r *Router, intent *op.Intent, state *op.TxnState) error {
	names := []op.Name{intent.Name}
	id := r.Partition(intent.Name)
	others := state.Names
	if op.Unlisted(others) {
		from := op.Position{Slot: intent.Name.Slot(), Name: intent.Name.Key}
		find := &op.FindIntents{Txn: intent.Txn, From: from, To: r.State().Parts(from, op.Position{})[0].To}
		others = nil // If the search fails, resolving the one intent is still progress.
		if out := r.Do(ctx, []op.Op{find})[0]; out.Txn != nil {
			others = out.Txn.Names
		}
	}
	next := slices.IndexFunc(others, intent.Name.Equal) + 1
	for _, n := range slices.Concat(others[next:], others[:max(next-1, 0)]) {
		if len(names) < ResolveNamesMax && r.Partition(n) == id {
			names = append(names, n)
		}
	}
	return r.Do(ctx, []op.Op{&op.Resolve{Txn: intent.Txn, Names: names, Committed: state.Status == op.TxnCommitted, At: state.At}})[0].Err
}
