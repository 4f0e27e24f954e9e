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

// Status returns the state of the interactive transaction that started at start on any node. Any
// state but pending is final.
//
// Status aborts a transaction that has no record and that no reachable node knows. Its node has
// died or restarted, or is unreachable, and then its COMMIT finds the record and fails. Such a
// transaction is reported as unknown once it is older than the minimum record retention.
func (c *Coordinator) Status(ctx context.Context, start op.Timestamp) (Status, error) {
	primary := op.TxnPrimary(start)
	if s, wrote, ok := c.known(start); ok {
		if s.State != op.TxnCommitted || wrote {
			return s, nil
		}
		return c.recordCommitted(ctx, start, primary, s)
	}
	out := c.router.Do(ctx, []op.Op{&op.TxnRead{Txn: start, Primary: primary}})[0]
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
			return c.push(ctx, start, primary)
		case err == nil && remote.State == op.TxnCommitted:
			return c.recordCommitted(ctx, start, primary, remote)
		}
		return cmp.Or(remote, Status{State: op.TxnPending}), nil
	}
	if out.Txn.Status == op.TxnPending && now > out.Txn.Deadline {
		return c.push(ctx, start, primary)
	}
	return Status{out.Txn.Status, out.Txn.At}, nil
}

// recordCommitted writes a committed record for a transaction that had no writes, and whose outcome
// only its node knows. The answer then survives that node. A node that could not reach it may have
// aborted the transaction first.
func (c *Coordinator) recordCommitted(ctx context.Context, start op.TxnID, primary op.Name, s Status) (Status, error) {
	now, err := c.router.Now(ctx, 1)
	if err != nil || c.withoutRecord(start, now).State == 0 {
		return s, err // too old: other nodes report it as unknown
	}
	// The prewrite has no writes, so it can use now as its snapshot; start may be below the safe
	// point.
	out := c.router.Do(ctx, []op.Op{&op.PrewriteSince{Snapshot: now,
		Prewrite: op.Prewrite{Txn: start, Primary: primary, AtPrimary: true, Deadline: now.Add(c.o.Deadline.Milliseconds())}}})[0]
	if out.Err != nil {
		return Status{}, out.Err
	}
	if out = c.router.Do(ctx, []op.Op{&op.CommitRecord{Txn: start, Primary: primary, At: s.At}})[0]; out.Err != nil {
		return Status{}, out.Err
	}
	return c.push(ctx, start, primary)
}

// push returns the state in a transaction's record, after aborting the transaction if it has no
// record or is overdue.
func (c *Coordinator) push(ctx context.Context, start op.TxnID, primary op.Name) (Status, error) {
	out := c.router.Do(ctx, []op.Op{&op.PushTxn{Txn: start, Primary: primary}})[0]
	if out.Err != nil {
		return Status{}, out.Err
	}
	return Status{out.Txn.Status, out.Txn.At}, nil
}

// LocalStatus returns what this node knows of an interactive transaction. State is 0 if it knows nothing.
func (c *Coordinator) LocalStatus(start op.Timestamp) Status {
	s, _, _ := c.known(start)
	return s
}

// withoutRecord infers the state of a transaction without a record from its age.
func (c *Coordinator) withoutRecord(start, now op.Timestamp) Status {
	switch {
	case start == 0 || start > now || now > start.Add(c.o.RecordsKept.Milliseconds()):
		return Status{}
	case now <= c.lastDeadline(start):
		return Status{State: op.TxnPending}
	}
	return Status{State: op.TxnAborted}
}

// lastDeadline returns the timestamp after which no node can commit an interactive transaction that
// started at start.
func (c *Coordinator) lastDeadline(start op.Timestamp) op.Timestamp {
	return start.Add((TimeoutLimit + c.o.Deadline).Milliseconds())
}

// outcome is how a transaction ended on this node: committed at a timestamp, or rolled back.
type outcome struct {
	committed bool
	at        op.Timestamp
	wrote     bool // it had writes, and so has a record
}

// recentOutcomes holds the outcomes of the last recentMax transactions.
type recentOutcomes struct {
	outcomes map[op.TxnID]outcome
	order    []op.TxnID // ring buffer
	next     int
}

const recentMax = 4096

func (c *Coordinator) remember(start op.TxnID, e outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.recent
	if r.outcomes == nil {
		r.outcomes = map[op.TxnID]outcome{}
	}
	if len(r.order) < recentMax {
		r.order = append(r.order, start)
	} else {
		delete(r.outcomes, r.order[r.next])
		r.order[r.next] = start
		r.next = (r.next + 1) % recentMax
	}
	r.outcomes[start] = e
}

// known returns the status of a transaction of this node, and whether it had writes.
func (c *Coordinator) known(start op.TxnID) (s Status, wrote, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[start] != nil {
		return Status{State: op.TxnPending}, false, true
	}
	e, ok := c.recent.outcomes[start]
	switch {
	case !ok:
		return Status{}, false, false
	case e.committed:
		return Status{op.TxnCommitted, e.at}, e.wrote, true
	}
	return Status{State: op.TxnAborted}, false, true
}
