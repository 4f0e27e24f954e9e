package coord

import (
	"cmp"
	"context"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
)

// Status is the state of an interactive transaction. State 0 means unknown: the transaction is too
// old or never existed.
type Status struct {
	State op.TxnStatus
	At    op.Timestamp // commit timestamp, if committed
}

var aborted = Status{State: op.TxnAborted}

func committedAt(at op.Timestamp) Status { return Status{op.TxnCommitted, at} }

func statusOf(record *op.TxnState) Status { return Status{record.Status, record.At} }

// Status returns the state of the interactive transaction that started at start on any node. Any
// state but pending is final.
//
// Status aborts a transaction that has no record and that no reachable node knows. Its node has
// died or restarted, or is unreachable, and then its COMMIT finds the record and fails. Such a
// transaction is reported as unknown once it is older than the minimum record retention.
func (c *Coordinator) Status(ctx context.Context, start op.Timestamp) (Status, error) {
	local := c.txns.lookup(start)
	if local.State == op.TxnCommitted && !local.wrote {
		return c.recordCommitted(ctx, start, local.Status)
	}
	if local.State != 0 {
		return local.Status, nil
	}
	out := c.do(ctx, &op.TxnRead{Txn: start, Primary: op.TxnPrimary(start)})
	if out.Err != nil {
		return Status{}, out.Err
	}
	now, err := c.router.Now(ctx, 1) // after the read, so that a deleted record implies that start is old
	if err != nil {
		return Status{}, err
	}
	if !out.Found {
		s := c.withoutRecord(start, now)
		if s.State == 0 || c.o.RemoteStatus == nil {
			return s, nil
		}
		// at any age: it may have committed without a record, see recordCommitted
		remote, err := c.o.RemoteStatus(ctx, start)
		switch {
		case err == nil && remote.State == 0 && now > start.Add(gc.MinRecordRetention.Milliseconds()):
			return Status{}, nil // a node with a shorter retention may have deleted its record
		case err == nil && remote.State == 0:
			return c.decide(ctx, start)
		case err == nil && remote.State == op.TxnCommitted:
			return c.recordCommitted(ctx, start, remote)
		}
		return cmp.Or(remote, Status{State: op.TxnPending}), nil
	}
	if out.Txn.Status == op.TxnPending && now > out.Txn.Deadline {
		return c.decide(ctx, start)
	}
	return statusOf(out.Txn), nil
}

// LocalStatus returns what this node knows of an interactive transaction. State is 0 if it knows nothing.
func (c *Coordinator) LocalStatus(start op.Timestamp) Status { return c.txns.lookup(start).Status }

// lastDeadline returns the timestamp after which no node can commit an interactive transaction that
// started at start.
func (c *Coordinator) lastDeadline(start op.Timestamp) op.Timestamp {
	return start.Add((TimeoutLimit + c.o.Deadline).Milliseconds())
}

// recordCommitted writes a committed record for a transaction that had no writes, and whose outcome
// only its node knows. The answer then survives that node. A node that could not reach it may have
// aborted the transaction first.
func (c *Coordinator) recordCommitted(ctx context.Context, start op.TxnID, s Status) (Status, error) {
	now, err := c.router.Now(ctx, 1)
	if err != nil || c.withoutRecord(start, now).State == 0 {
		return s, err // too old: other nodes report it as unknown
	}
	// The prewrite has no writes, so it can use now as its snapshot; the ID may be below the safe
	// point.
	record := op.Prewrite{Txn: start, Primary: op.TxnPrimary(start), AtPrimary: true, Deadline: now.Add(c.commitTime().Milliseconds())}
	out := c.do(ctx, &op.PrewriteSince{Prewrite: record, Snapshot: now})
	if out.Err != nil {
		return Status{}, out.Err
	}
	out = c.do(ctx, &op.CommitRecord{Txn: start, Primary: op.TxnPrimary(start), At: s.At})
	if out.Err != nil {
		return Status{}, out.Err
	}
	return c.decide(ctx, start)
}

// decide returns the state in the record, after aborting the transaction if it has no record or is
// overdue.
func (c *Coordinator) decide(ctx context.Context, start op.TxnID) (Status, error) {
	out := c.do(ctx, &op.PushTxn{Txn: start, Primary: op.TxnPrimary(start)})
	if out.Err != nil {
		return Status{}, out.Err
	}
	return statusOf(out.Txn), nil
}

// withoutRecord infers the state of a transaction without a record from its age.
func (c *Coordinator) withoutRecord(start op.TxnID, now op.Timestamp) Status {
	switch {
	case start == 0 || start > now || now > start.Add(c.o.RecordsKept.Milliseconds()):
		return Status{}
	case now <= c.lastDeadline(start):
		return Status{State: op.TxnPending}
	}
	return aborted
}
