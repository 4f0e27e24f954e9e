package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	timeout := c.o.Deadline + time.Duration(len(ops))*directOpTime + transferTime(totalWeight(ops, op.Size))
	keys := make([][]byte, 0, len(ops)+len(watches))
	for _, o := range ops {
		keys = append(keys, o.Target().Key)
	}
	for _, w := range watches {
		keys = append(keys, w.Name.Key)
	}
	retry := false
	err = c.contend(ctx, keys, false, func(latches *latchSet) ([][]byte, error) {
		start, err := c.directID(ctx, retry)
		if err != nil {
			return nil, err
		}
		retry = true
		d := c.newDirect(ctx, start, timeout)
		if latches != nil {
			d.record.id, d.send = latches.id, c.router.Do
		}
		results, done, err = d.run(ops, watches)
		return keys, err
	})
	return results, done, err
}

// directID returns the ID of a direct commit. That of a retry is fresh, because the conflict may have
// been a missed deadline.
func (c *Coordinator) directID(ctx context.Context, retry bool) (op.TxnID, error) {
	if retry {
		return c.router.Now(ctx, 1)
	}
	return c.ids.Next(ctx)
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
	// send is Router.Try, or Router.Do if the transaction has latches. It then waits for the intents
	// of others, which get a conflict on its keys and so cannot be waiting for it.
	send           func(context.Context, []op.Op) []op.Outcome
	record         txnRecord
	deadline       op.Timestamp
	parts          []part // all except the primary's
	primary        part
	earliestExpiry op.Timestamp
}

func (c *Coordinator) newDirect(ctx context.Context, id op.TxnID, timeout time.Duration) *direct {
	return &direct{c: c, ctx: ctx, send: c.router.Try, record: txnRecord{c: c, id: id}, deadline: id.Add(timeout.Milliseconds())}
}

// part holds a transaction's operations in one partition and the indexes of their results.
type part struct {
	multi   op.Multi
	index   []int
	intents []op.Name // names of its intents, once the partition has reported them
	// uncertain is set if the outcome of its Prepare is unknown.
	uncertain bool
	// provisional is the timestamp at which a Prepare ran the first command of a pipeline.
	provisional op.Timestamp
}

// divide groups operations and watches by partition.
func (d *direct) divide(ops []op.Op, watches []op.ReadVersion) (parts []part) {
	at := map[uint32]int{}
	partOf := func(n op.Name) *part {
		id := d.c.router.Partition(n)
		if _, ok := at[id]; !ok {
			at[id] = len(parts)
			parts = append(parts, part{})
		}
		return &parts[at[id]]
	}
	for i, o := range ops {
		p := partOf(o.Target())
		p.multi.Ops = append(p.multi.Ops, o)
		p.index = append(p.index, i)
	}
	for _, w := range watches {
		p := partOf(w.Name)
		p.multi.Watches = append(p.multi.Watches, w)
	}
	return parts
}

// split sets the parts of the transaction. The primary is the partition of the first write.
func (d *direct) split(ops []op.Op, watches []op.ReadVersion) {
	firstWrite := slices.IndexFunc(ops, func(o op.Op) bool { return !o.ReadOnly() })
	parts := d.divide(ops, watches)
	i := slices.IndexFunc(parts, func(p part) bool { return slices.Contains(p.index, firstWrite) })
	d.primary = parts[i]
	d.parts = slices.Delete(parts, i, i+1)
	d.record.primary = d.primary.multi.Ops[0].Target()
}

// run runs all parts. If a watched name has changed, done is false and nothing was changed.
func (d *direct) run(ops []op.Op, watches []op.ReadVersion) (results []op.Result, done bool, err error) {
	d.split(ops, watches)
	results = make([]op.Result, len(ops))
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
	out := d.send(d.ctx, []op.Op{&op.CommitMulti{Multi: d.primary.multi, Txn: d.record.id, Primary: d.record.primary,
		Deadline: d.deadline, EarliestExpiry: d.earliestExpiry, Names: d.record.names}})[0]
	if errors.Is(out.Err, router.ErrUncertain) {
		return 0, false, d.recover()
	}
	d.primary.put(results, out.Sub)
	if err := partError(&out); err != nil || !out.Done {
		return 0, false, err
	}
	d.record.finishAsync(committedAt(out.TS))
	return out.TS, true, nil
}

// prepare runs all parts except the primary's. If held is false without an error, a watch or a
// precondition has failed.
func (d *direct) prepare(ctx context.Context, results []op.Result) (held bool, err error) {
	ops := make([]op.Op, len(d.parts))
	for i := range d.parts {
		ops[i] = &op.Prepare{Multi: d.parts[i].multi, Txn: d.record.id, Primary: d.record.primary}
	}
	held = true
	for i, out := range d.send(ctx, ops) {
		d.parts[i].uncertain = errors.Is(out.Err, router.ErrUncertain)
		if out.Txn != nil {
			d.parts[i].intents = out.Txn.Names
			d.record.names = append(d.record.names, out.Txn.Names...)
		}
		held = held && out.Done
		err = errors.Join(err, partError(&out))
		if out.ExpireAt > 0 && (d.earliestExpiry == 0 || out.ExpireAt < d.earliestExpiry) {
			d.earliestExpiry = out.ExpireAt
		}
		d.parts[i].put(results, out.Sub)
	}
	return held && err == nil, err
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

// abort removes the intents of a transaction whose primary part was not sent or not applied. That
// part can no longer run, so no record is needed. An intent that is written later is removed by the
// operation that meets it. If the transaction was too large, abort waits, because the snapshot
// transaction that follows would meet the intents.
func (d *direct) abort(cause error) {
	d.record.names = nil
	for _, p := range d.parts {
		d.record.names = append(d.record.names, p.names()...)
	}
	if !errors.Is(cause, errTooLarge) {
		d.record.removeIntentsAsync()
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, resolveTimeout)
	defer cancel()
	d.record.resolve(ctx, aborted)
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
	state, err := d.record.push(d.c.ctx, always)
	if err != nil {
		return errCommitInDoubt
	}
	if state.Status == op.TxnCommitted {
		d.record.finishAsync(committedAt(state.At))
		return fmt.Errorf("%w: the transaction committed, but its replies were lost", router.ErrUncertain)
	}
	// Other nodes delete a committed record only after its deadline. Until then, "aborted" is
	// reliable.
	now, err := d.c.router.Now(d.c.ctx, 1)
	if err != nil || now > d.deadline {
		return errOutcomeLost
	}
	d.record.removeIntentsAsync()
	return errAborted
}
