package keyqueue

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Every write enters the proposal queue through enqueue, under the mutex of the pessimistic locks. So it either precedes
// a lock, and RunPessimistic waits for it, or it meets the lock and is refused.

// ErrLocked is returned by Latch.Submit if a pessimistic transaction has locked a name that the effects write.
var ErrLocked = errors.New("a pessimistic transaction has locked the key")

// enqueue queues a batch for the log, without its writes to locked names. Their results list these names.
func (t *Latches) enqueue(p *proposal.Pending) error {
	a := t.deps.Locks
	if slices.ContainsFunc(p.Ops, a.failsConfirmation) {
		p = p.Rejecting(op.Conflict, a.failsConfirmation)
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	a.noteWrites(p.Ops)
	isLocked := func(o op.Op) bool { return len(a.lockedNames(o)) > 0 }
	if len(a.names) == 0 || !t.deps.WritersWait() || !slices.ContainsFunc(p.Ops, isLocked) {
		return t.deps.Queue.Put(p)
	}
	if p.Ops[0].Kind() == op.KindEffects {
		return ErrLocked
	}
	locked := make([][]op.Name, len(p.Ops))
	for i, o := range p.Ops {
		locked[i] = a.lockedNames(o)
	}
	// The part of a commit fails, because the intents of the other parts must not stay while it waits.
	isLockedPart := func(o op.Op) bool {
		txn, _ := twoPhase(o)
		return txn != 0 && isLocked(o)
	}
	refused := p.Rejecting(op.Conflict, isLockedPart).Rejecting(op.Again, isLocked)
	finish := refused.OnDone
	refused.OnDone = func(results []op.Result, err error) {
		results = slices.Clone(results)
		for i := range results {
			// A resent message has the results of its first copy, which may have been applied.
			if s := results[i].Status; len(locked[i]) > 0 && (s == op.Again || s == op.Conflict) {
				results[i].SetContention(op.Contention{Names: locked[i], Locked: true})
			}
		}
		finish(results, err)
	}
	return t.deps.Queue.Put(refused)
}

// failsConfirmation does the work of op.PessimisticConfirm for an interactive transaction that commits in one entry, and
// reports whether an older transaction has taken its locks. It returns false for any other operation.
func (a *PessimisticLocks) failsConfirmation(o op.Op) bool {
	commit, ok := o.(*op.CommitMulti)
	if !ok || commit.Primary.Space != op.SpaceTxn {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	x := a.txns[commit.Txn]
	if x != nil && !x.wounded {
		x.confirmed = true
	}
	return x != nil && x.wounded
}

// lockedNames returns the claims of an operation that another transaction has locked. The caller holds a.mu.
func (a *PessimisticLocks) lockedNames(o op.Op) (locked []op.Name) {
	txn, _ := twoPhase(o)
	for n := range op.Claims(o) {
		if l := a.names[lockKey(n)]; l != nil && l.by.id != txn {
			locked = append(locked, n)
		}
	}
	return locked
}

// RunPessimistic executes an op.PessimisticLock. It reports a grant only after the earlier writers of the names have
// finished, because the transaction would conflict with them.
func (t *Latches) RunPessimistic(ctx context.Context, o *op.PessimisticLock) (op.Result, error) {
	res, err := t.deps.Locks.Run(ctx, o)
	if err != nil || !res.Done || o.Act != op.PessimisticAcquire || !t.deps.WritersWait() {
		return res, err
	}
	earlier := t.deps.Queue.Unfinished(func(write op.Op) bool {
		for n := range op.Claims(write) {
			if slices.ContainsFunc(o.Names, n.Equal) {
				return true
			}
		}
		return false
	})
	for _, p := range earlier {
		if err := t.await(ctx, p.Done(), drainWaitMax, proposal.ErrNotLeader); err != nil {
			return op.Result{}, err
		}
	}
	// The router waits for an intent, which may commit above the transaction's read or block its prewrite. An earlier
	// holder of the lock has committed already, so the read deals with its intents.
	for i := 0; i < len(o.Names) && t.deps.Machine.State().Intents > 0; i++ {
		_, err := t.deps.Machine.Current(o.Names[i], 1)
		if blocked, ok := err.(*mvcc.IntentError); ok && !t.deps.Locks.hasEnded(blocked.Intent.Txn) {
			return op.Result{Status: op.Blocked, Intent: &blocked.Intent}, nil
		}
	}
	return res, nil
}

// hasEnded reports whether a pessimistic transaction has released its locks, or can no longer commit.
func (a *PessimisticLocks) hasEnded(id op.TxnID) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	x := a.txns[id]
	return x != nil && x.wounded
}
