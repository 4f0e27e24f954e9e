package coord

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// direct commits operations that are known in advance as one transaction across partitions. Each
// partition applies its own part, so the transaction needs no snapshot and no read validation:
//
//  1. Prepare all parts except the primary's, in parallel. Each runs on the current state and
//     leaves intents, also on names that it only read.
//  2. Apply the primary's part and write the committed record in one entry. This is the commit
//     point, and the entry's timestamp is the commit timestamp C.
//  3. Resolve the intents and delete the record in the background.
//
// Between a part's entry and C no other writer can change what the part read, and the primary's
// part runs at C, so the whole transaction is equivalent to running at C. C is allocated after all
// intents are written, so a later reader meets them or their outcome. An operation that meets an
// intent without a record waits, then writes an aborted record, which makes step 2 fail.
func (c *Coordinator) direct(ctx context.Context, ops []op.Op, watches []op.ReadVersion) (results []op.Result, done bool, err error) {
	newID := c.id // a retry takes a fresh ID, because the conflict may have been a missed deadline
	timeout := c.o.Deadline + time.Duration(len(ops))*directOpTime + transferTime(totalWeight(ops, op.Size))
	keys := make([][]byte, 0, len(ops)+len(watches))
	for _, o := range ops {
		keys = append(keys, o.Target().Key)
	}
	for _, w := range watches {
		keys = append(keys, w.Name.Key)
	}
	err = c.contend(ctx, keys, false, func(turns *turns) ([][]byte, error) {
		start, err := newID(ctx)
		newID = func(ctx context.Context) (op.Timestamp, error) { return c.router.Now(ctx, 1) }
		if err != nil {
			return nil, err
		}
		d := &direct{c: c, ctx: ctx, send: c.router.Try, start: start, deadline: start.Add(timeout.Milliseconds())}
		if turns != nil {
			d.start, d.send = turns.id, c.router.Do
		}
		d.split(ops, watches)
		results, done, err = d.run(len(ops))
		return keys, err
	})
	return results, done, err
}

// directOpTime is what each operation adds to the deadline of a direct commit.
const directOpTime = 100 * time.Microsecond

// canCommitDirect reports whether all operations are point operations and at least one writes.
func canCommitDirect(ops []op.Op) bool {
	writes := false
	for _, o := range ops {
		if op.Is(o, op.Standalone) {
			return false
		}
		writes = writes || !o.ReadOnly()
	}
	return writes
}

// direct is one attempt at a direct commit.
type direct struct {
	c   *Coordinator
	ctx context.Context
	// send is Router.Try, or Router.Do if it is the transaction's turn. It then waits for the intents
	// of others, which get a conflict on its keys and so cannot be waiting for it.
	send           func(context.Context, []op.Op) []op.Outcome
	start          op.Timestamp // transaction ID
	deadline       op.Timestamp
	parts          []part // all except the primary's
	primary        part
	names          []op.Name // names with intents
	earliestExpiry op.Timestamp
}

// part holds a transaction's operations in one partition and the indexes of their results.
type part struct {
	id      uint32
	multi   op.Multi
	index   []int
	intents []op.Name // names of its intents, once the partition has reported them
	// uncertain is set if the outcome of its Prepare is unknown.
	uncertain bool
	// provisional is the timestamp at which a Prepare ran the first command of a pipeline.
	provisional op.Timestamp
}

// split groups the operations by partition. The primary is the partition of the first write.
func (d *direct) split(ops []op.Op, watches []op.ReadVersion) {
	parts, at := []*part(nil), map[uint32]*part{}
	of := func(n op.Name) *part {
		id := d.c.router.Partition(n)
		if at[id] == nil {
			at[id] = &part{id: id}
			parts = append(parts, at[id])
		}
		return at[id]
	}
	var primary *part
	for i, o := range ops {
		p := of(o.Target())
		p.multi.Ops, p.index = append(p.multi.Ops, o), append(p.index, i)
		if primary == nil && !o.ReadOnly() {
			primary = p
		}
	}
	for _, w := range watches {
		p := of(w.Name)
		p.multi.Watches = append(p.multi.Watches, w)
	}
	for _, p := range parts {
		if p == primary {
			d.primary = *p
		} else {
			d.parts = append(d.parts, *p)
		}
	}
}

func (d *direct) primaryKey() op.Name { return d.primary.multi.Ops[0].Target() }

// run runs all parts. If a watched name has changed, done is false and nothing was changed.
func (d *direct) run(count int) (results []op.Result, done bool, err error) {
	results = make([]op.Result, count)
	done, err = d.prepare(d.ctx, results)
	if done {
		_, done, err = d.commit(results)
	}
	if errors.Is(err, router.ErrUncertain) || errors.Is(err, errAborted) {
		return nil, false, err
	}
	if !done {
		d.abort(err)
	}
	return results, done, err
}

// commit runs the primary's part and returns the commit timestamp.
func (d *direct) commit(results []op.Result) (at op.Timestamp, held bool, err error) {
	out := d.send(d.ctx, []op.Op{&op.CommitMulti{Multi: d.primary.multi, Txn: d.start, Primary: d.primaryKey(),
		Deadline: d.deadline, EarliestExpiry: d.earliestExpiry, Names: d.names}})[0]
	if errors.Is(out.Err, router.ErrUncertain) {
		return 0, false, d.recover()
	}
	d.primary.put(results, out.Sub)
	if held, err = partResult(&out); held {
		d.c.background(func(ctx context.Context) { d.c.resolve(ctx, d.start, d.primaryKey(), d.names, true, out.TS) })
	}
	return out.TS, held, err
}

// prepare runs all parts except the primary's.
func (d *direct) prepare(ctx context.Context, results []op.Result) (held bool, err error) {
	ops := make([]op.Op, len(d.parts))
	for i := range d.parts {
		ops[i] = &op.Prepare{Multi: d.parts[i].multi, Txn: d.start, Primary: d.primaryKey()}
	}
	held = true
	for i, out := range d.send(ctx, ops) {
		d.parts[i].uncertain = errors.Is(out.Err, router.ErrUncertain)
		if out.Txn != nil {
			d.parts[i].intents = out.Txn.Names
			d.names = append(d.names, out.Txn.Names...)
		}
		holds, failed := partResult(&out)
		held, err = held && holds, errors.Join(err, failed)
		if out.ExpireAt > 0 && (d.earliestExpiry == 0 || out.ExpireAt < d.earliestExpiry) {
			d.earliestExpiry = out.ExpireAt
		}
		d.parts[i].put(results, out.Sub)
	}
	return held, err
}

func (p *part) put(results, sub []op.Result) {
	for k := range sub {
		if k == len(p.index) { // the op.Pipeline
			p.provisional = sub[k].TS
			break
		}
		results[p.index[k]] = sub[k]
	}
}

// partResult reports whether a part was applied; false without an error means that a watched name
// has changed. An uncertain Prepare does not make the transaction uncertain: nothing takes effect
// without the primary's part.
func partResult(out *op.Outcome) (held bool, err error) {
	switch {
	case errors.Is(out.Err, router.ErrParted):
		return false, ErrConflict // the retry uses the new partitions
	case errors.Is(out.Err, router.ErrUncertain):
		return false, errNotPrepared
	case out.Err != nil:
		return false, out.Err
	case out.Status == op.TooLarge:
		return false, errEntryTooLarge
	case out.Status != op.OK:
		return false, ErrConflict
	}
	return out.Done, nil
}

// abort removes the intents of a transaction whose primary part was not sent or not applied. That
// part can no longer run, so no record is needed. An intent that is written later is removed by the
// operation that meets it. If the transaction was too large, abort waits, because the snapshot
// transaction that follows would meet the intents.
func (d *direct) abort(cause error) {
	var names []op.Name
	for _, p := range d.parts {
		names = append(names, p.names()...)
	}
	if errors.Is(cause, errTooLarge) {
		ctx, cancel := context.WithTimeout(d.ctx, resolveTimeout)
		defer cancel()
		d.c.resolveAll(ctx, d.start, names, false, 0)
		return
	}
	d.c.background(func(ctx context.Context) { d.c.resolveAll(ctx, d.start, names, false, 0) })
}

// names returns the names of the part's intents or, if its outcome is unknown, the names that it
// targets.
func (p *part) names() (names []op.Name) {
	if p.intents != nil {
		return p.intents
	}
	for _, o := range p.multi.Ops {
		names = append(names, o.Target())
	}
	for _, w := range p.multi.Watches {
		names = append(names, w.Name)
	}
	return names
}

// recover determines the outcome of an uncertain primary part by trying to abort the transaction.
// The aborted record must stay, because the primary part may still be in flight.
func (d *direct) recover() error {
	out := d.c.router.Do(d.c.ctx, []op.Op{&op.PushTxn{Txn: d.start, Primary: d.primaryKey(), Abort: true}})[0]
	if out.Err != nil {
		return errCommitInDoubt
	}
	committed, at := out.Txn.Status == op.TxnCommitted, out.Txn.At
	if committed {
		d.c.background(func(ctx context.Context) { d.c.resolve(ctx, d.start, d.primaryKey(), d.names, true, at) })
		return fmt.Errorf("%w: the transaction committed, but its replies were lost", router.ErrUncertain)
	}
	// Other nodes delete a committed record only after its deadline. Until then, "aborted" is
	// reliable.
	if now, err := d.c.router.Now(d.c.ctx, 1); err != nil || now > d.deadline {
		return errOutcomeLost
	}
	d.c.background(func(ctx context.Context) { d.c.resolveAll(ctx, d.start, d.names, false, 0) })
	return errAborted
}
