package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/locks"
	"kahuna/txn/commit"
)

// An assertion is the precondition IFHELD for a whole transaction (op.LockHeld.Asserted). The commit checks both in the
// same way. But no retry follows a failed assertion, so it must not fail merely because a snapshot is older than the hold.
// On a snapshot, it therefore asks the lock's partition. A token never returns, so a hold that exists then and after the
// commit timestamp also exists at that timestamp.

// NotHeldError is the error of an interactive commit whose assertion has become false. Nothing was changed.
type NotHeldError struct{ Assertion *op.LockHeld }

func (e *NotHeldError) Error() string {
	return fmt.Sprintf("token %d does not hold lock %q", e.Assertion.Token, e.Assertion.Name)
}

// assert runs an assertion outside a step. The caller must end the transaction unless the result is Done.
func (t *tx) assert(ctx context.Context, o *op.LockHeld) (op.Result, error) {
	if n := t.set.find(o.Target()); t.leader != nil || n != nil && n.written {
		res, err := t.assertInWorkingSet(ctx, o)
		// A job runs again if the lock has changed. The partition does not know a hold that the transaction has acquired.
		if err != nil || !res.Done || !t.interactive || o.Token > t.start {
			return res, err
		}
	}
	res, err := t.c.driver.Assert(ctx, o)
	if err != nil || !res.Done {
		return res, err
	}
	return res, t.addHold(o, res.Value)
}

// assertInWorkingSet reads the lock, so that the commit validates its version.
func (t *tx) assertInWorkingSet(ctx context.Context, o *op.LockHeld) (op.Result, error) {
	if _, err := t.touch(ctx, o.Target()); err != nil { // This moves the clock beyond the lock's grants.
		return op.Result{}, err
	}
	hold, err := locks.HoldOf(view{t: t, ctx: ctx, now: max(t.clock(), t.token)}, o)
	switch {
	case err != nil:
		return op.Result{}, err
	case hold == nil && t.interactive: // A newer hold is a conflict.
		return op.Result{Status: op.NotHeld}, t.advanceToNow(ctx)
	case hold == nil:
		return op.Result{Status: op.NotHeld}, nil
	case t.leader != nil && hold.TTLMilli > 0 && hold.Granted.Add(hold.TTLMilli) <= t.clock():
		return op.Result{}, errDeclined // Only the state machine has the lease clock.
	}
	return op.Result{Done: true}, nil
}

// repeatAssertions returns a NotHeldError if an asserted hold has ended. It may wait, so t must have no pending intents.
func (t *tx) repeatAssertions(ctx context.Context) error {
	for _, o := range t.holds {
		if !o.Asserted {
			continue
		}
		res, err := t.c.driver.Assert(ctx, o)
		if err != nil {
			return err
		}
		if !res.Done {
			return &NotHeldError{o}
		}
	}
	return nil
}

// commitAssertions checks the assertions of a transaction without writes, which may still publish messages. Such a
// transaction takes effect at its snapshot, so that must not precede a hold.
func (t *tx) commitAssertions(ctx context.Context) error {
	for _, o := range t.holds {
		if o.Asserted && o.Token > t.snap {
			if err := t.advanceToNow(ctx); err != nil {
				return err
			}
		}
	}
	err := t.repeatAssertions(ctx)
	if ended, ok := errors.AsType[*NotHeldError](err); ok {
		return commit.Conflict(commit.Changed, ended.Assertion.Target())
	}
	return err
}

// assertsAcrossPartitions reports whether a direct commit would put intents on locks only to assert them, which would
// delay their renewals. Only one partition can be the primary, whose part leaves none.
func (c *Coordinator) assertsAcrossPartitions(ops []op.Op) bool {
	var asserted [][]byte
	for _, o := range ops {
		if op.IsAssertion(o) {
			asserted = append(asserted, o.Target().Key)
		}
	}
	changesLock := func(o op.Op) bool { return o.Target().Space == op.SpaceLock && !o.ReadOnly() && !op.IsAssertion(o) }
	return c.crosses(asserted) && !slices.ContainsFunc(ops, changesLock)
}
