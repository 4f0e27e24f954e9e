package coord

import (
	"cmp"
	"context"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
)

// Status is what became of an interactive transaction. State 0 means that it is not known: it is too long ago, or none began then.
type Status struct {
	State op.TxnStatus
	At    op.Timestamp // committed: when
}

// Status tells what became of the interactive transaction that began at start, on any node. What it says is final, unless it is
// pending. One without a record that no node knows, of those that can be asked, is ended as aborted: its node has died or was restarted,
// or can't be reached, and then its COMMIT finds the record and is refused. After RecordsLeast nothing is known of it.
func (c *Coordinator) Status(ctx context.Context, start op.Timestamp) (Status, error) {
	home := op.TxnHome(start)
	if s, wrote, ok := c.known(start); ok {
		if s.State != op.TxnCommitted || wrote {
			return s, nil
		}
		return c.onRecord(ctx, start, home, s)
	}
	out := c.router.Do(ctx, []op.Op{&op.TxnRead{Txn: start, Home: home}})[0]
	if out.Err != nil {
		return Status{}, out.Err
	}
	now, err := c.router.Now(ctx, 1) // after the record was looked for: if it had been removed by then, it is old by this
	if err != nil {
		return Status{}, err
	}
	if !out.Found {
		s := c.withoutRecord(start, now)
		if s.State == 0 || c.o.Elsewhere == nil {
			return s, nil
		}
		there, err := c.o.Elsewhere(ctx, start) // however old it is: it may be committed without a record, see onRecord
		switch {
		case err == nil && there.State == 0 && now > start.Add(gc.MinRecordRetention.Milliseconds()):
			return Status{}, nil // it may have had a record, which a node has removed that keeps them for less long
		case err == nil && there.State == 0:
			return c.settle(ctx, start, home)
		case err == nil && there.State == op.TxnCommitted:
			return c.onRecord(ctx, start, home, there)
		}
		return cmp.Or(there, Status{State: op.TxnPending}), nil
	}
	if out.Txn.Status == op.TxnPending && now > out.Txn.Deadline {
		return c.settle(ctx, start, home)
	}
	return Status{out.Txn.Status, out.Txn.At}, nil
}

// onRecord puts it on record that a transaction is committed which has no record, because it only read, and of which its node alone knows. So
// what is said here stays so when that one has forgotten it, or is gone. Somebody who could not reach it may have had it ended as
// aborted before.
func (c *Coordinator) onRecord(ctx context.Context, start op.TxnID, home op.Name, s Status) (Status, error) {
	now, err := c.router.Now(ctx, 1)
	if err != nil || c.withoutRecord(start, now).State == 0 {
		return s, err // it is so long ago that nobody else says anything of it
	}
	// It writes nothing, so it does not matter that its snapshot may be below the safe point.
	out := c.router.Do(ctx, []op.Op{&op.PrewriteSince{Snapshot: now,
		Prewrite: op.Prewrite{Txn: start, Home: home, AtHome: true, Deadline: now.Add(c.o.Deadline.Milliseconds())}}})[0]
	if out.Err != nil {
		return Status{}, out.Err
	}
	if out = c.router.Do(ctx, []op.Op{&op.Decide{Txn: start, Home: home, At: s.At}})[0]; out.Err != nil {
		return Status{}, out.Err
	}
	return c.settle(ctx, start, home)
}

// settle has a transaction's record say how it ended, and ends it as aborted if nothing else is decided.
func (c *Coordinator) settle(ctx context.Context, start op.TxnID, home op.Name) (Status, error) {
	out := c.router.Do(ctx, []op.Op{&op.Settle{Txn: start, Home: home}})[0]
	if out.Err != nil {
		return Status{}, out.Err
	}
	return Status{out.Txn.Status, out.Txn.At}, nil
}

// Here is what this node alone knows of an interactive transaction; State 0: nothing.
func (c *Coordinator) Here(start op.Timestamp) Status {
	s, _, _ := c.known(start)
	return s
}

// withoutRecord judges a transaction that has none by its age.
func (c *Coordinator) withoutRecord(start, now op.Timestamp) Status {
	switch {
	case start == 0 || start > now || now > start.Add(c.o.RecordsKept.Milliseconds()):
		return Status{}
	case now <= c.lastDeadline(start):
		return Status{State: op.TxnPending}
	}
	return Status{State: op.TxnAborted}
}

// lastDeadline is after when an interactive transaction that began at start can't be decided any more, whatever node it is of.
func (c *Coordinator) lastDeadline(start op.Timestamp) op.Timestamp {
	return start.Add((TimeoutLimit + c.o.Deadline).Milliseconds())
}

// ending is how a transaction ended on this node: committed at a timestamp, or rolled back.
type ending struct {
	committed bool
	at        op.Timestamp
	wrote     bool // so there is a record of it
}

// recent remembers the endings of the last transactions, the oldest of which makes room for the next.
type recent struct {
	ends  map[op.TxnID]ending
	order []op.TxnID // a ring
	next  int
}

const recentMax = 4096

func (c *Coordinator) remember(start op.TxnID, e ending) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.recent
	if r.ends == nil {
		r.ends = map[op.TxnID]ending{}
	}
	if len(r.order) < recentMax {
		r.order = append(r.order, start)
	} else {
		delete(r.ends, r.order[r.next])
		r.order[r.next] = start
		r.next = (r.next + 1) % recentMax
	}
	r.ends[start] = e
}

// known is the status of a transaction of this node, and whether it has written.
func (c *Coordinator) known(start op.TxnID) (s Status, wrote, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[start] != nil {
		return Status{State: op.TxnPending}, false, true
	}
	e, ok := c.recent.ends[start]
	switch {
	case !ok:
		return Status{}, false, false
	case e.committed:
		return Status{op.TxnCommitted, e.at}, e.wrote, true
	}
	return Status{State: op.TxnAborted}, false, true
}
