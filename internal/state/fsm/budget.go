package fsm

import (
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// isBudgeted reports whether an operation's work on pages counts against the entry's budget.
func (a *applier) isBudgeted(o op.Op) bool {
	raw, ok := o.(*op.GetRaw)
	return a.next.Version >= op.V3 && (op.Is(o, op.Paged) || ok && raw.Values && raw.AtRev == 0)
}

// runBudgeted runs an operation on a view and charges it to the entry's budget.
func (a *applier) runBudgeted(v mvcc.View, o op.Op) (op.Result, error) {
	a.budgeted = collection.Budgeted{View: v, Budget: &a.budget}
	return runOn(&a.budgeted, o)
}

// chargeString charges the entry's budget in advance for an operation on a part of a string in a.work.
// Neither the size of such an operation nor that of its result limits its work.
func (a *applier) chargeString(o op.Op) error {
	if a.next.Version < op.V3 || !op.Is(o, op.Substring) {
		return nil
	}
	size, loaded, err := a.work.ValueSize(o.Target())
	scans := o.Kind() == op.KindBitCount || o.Kind() == op.KindBitPos
	if err != nil || loaded && !scans {
		return err
	}
	return a.budget.SpendOnString(size)
}

// read runs a read-only operation of the log.
func (a *applier) read(b *entryBatch, o op.Op, ts op.Timestamp) (op.Result, error) {
	if !a.isBudgeted(o) {
		return read(b, ts, a.next.Safe, a.next.Version, o)
	}
	res, err := a.runBudgeted(mvcc.NewAt(b, ts).WithVersion(a.next.Version), o)
	if oversized(a.next.Version, o, &res, err) {
		return op.Result{Status: op.Oversized}, nil
	}
	return res, err
}

// overBudget returns the status of an operation that has exceeded its budget. The sender of a
// transaction falls back to a snapshot after TooLarge.
func (a *applier) overBudget(o op.Op) op.Status {
	switch {
	case a.budget.Reduced():
		return op.Again
	case a.isBudgeted(o):
		return op.Oversized
	}
	return op.TooLarge
}
