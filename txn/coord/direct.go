package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// direct commits operations that are known in advance as one transaction across partitions. Each
// partition applies its own part to the current state, so the transaction needs no snapshot and no read
// validation. A part leaves intents, also on names that it only read. No other writer can change them
// before the commit timestamp C, so the whole transaction is equivalent to running at C.
//
// The parts form a parallelCommit, unless the primary's must not leave intents: see primaryLast.
// keys is the result of targetKeys.
func (c *Coordinator) direct(ctx context.Context, ops []op.Op, watches []op.ReadVersion, keys [][]byte) (results []op.Result, done bool, err error) {
	timeout := c.o.Deadline + time.Duration(len(ops))*directOpTime + transferTime(totalWeight(ops, op.Size))
	first := firstWrite(ops)
	written := keys[first : first+1]
	shared := c.firstWrites.add(written, 1) > 1
	defer c.firstWrites.add(written, -1)
	retry := false
	err = c.contend(ctx, keys, false, func(latches *latchSet) ([][]byte, error) {
		id, now, err := c.directID(ctx, retry)
		if err != nil {
			return nil, err
		}
		retry = true
		d := c.newDirect(ctx, id, now.Add(timeout.Milliseconds()))
		if latches != nil {
			d.record.id, d.send = latches.id, c.router.Do
		}
		d.split(ops, watches)
		results = make([]op.Result, len(ops))
		if shared || d.needsPrimaryLast() {
			done, err = d.primaryLast(results)
		} else {
			done, err = d.parallel(results)
		}
		return keys, err
	})
	return results, done, err
}

// directID returns the ID of a direct commit and an estimate of the current timestamp. A retry asks
// the oracle, because the conflict may have been a missed deadline.
func (c *Coordinator) directID(ctx context.Context, retry bool) (id op.TxnID, now op.Timestamp, err error) {
	if retry {
		id, err = c.router.Now(ctx, 1)
		return id, id, err
	}
	stocked, _, err := c.ids.Stocked(ctx)
	return stocked.TS, stocked.Now(), err
}

// directOpTime is what each operation adds to the deadline of a direct commit.
const directOpTime = 100 * time.Microsecond

func firstWrite(ops []op.Op) int {
	return slices.IndexFunc(ops, func(o op.Op) bool { return !o.ReadOnly() })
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
	parts          []part // the first is the primary's
	earliestExpiry op.Timestamp
}

func (c *Coordinator) newDirect(ctx context.Context, id op.TxnID, deadline op.Timestamp) *direct {
	return &direct{c: c, ctx: ctx, send: c.router.Try, record: txnRecord{c: c, id: id}, deadline: deadline}
}

// part holds a transaction's operations in one partition and the indexes of their results.
type part struct {
	multi   op.Multi
	index   []int
	intents []op.Name // names of its intents, once the partition has reported them
	// provisional is the timestamp at which a Prepare ran the first command of a pipeline.
	provisional op.Timestamp
}

// divide groups operations and watches by partition. It uses one range map, so no key is in two parts.
func (d *direct) divide(ops []op.Op, watches []op.ReadVersion) (parts []part) {
	at, state := map[uint32]int{}, d.c.router.State()
	partOf := func(n op.Name) *part {
		id := state.Find(n.Key).ID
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
	first := firstWrite(ops)
	d.parts = d.divide(ops, watches)
	i := slices.IndexFunc(d.parts, func(p part) bool { return slices.Contains(p.index, first) })
	d.parts[0], d.parts[i] = d.parts[i], d.parts[0]
	d.record.primary = d.parts[0].multi.Target()
}

// parallel commits the parts in parallel. If done is false without an error, a watch or a precondition
// has failed and nothing was changed.
func (d *direct) parallel(results []op.Result) (done bool, err error) {
	p := d.newParallelCommit(0)
	at, err := d.prepareAll(d.ctx, p, results)
	switch {
	case at > 0 || errors.Is(err, router.ErrUncertain):
	case errors.Is(err, errTooLarge): // The snapshot transaction that follows would meet the intents.
		p.abort(d.ctx, resolveTimeout)
	default:
		p.abort(d.ctx, 0)
	}
	return at > 0, err
}

// newParallelCommit returns the commit of the parts. commands is op.Part.Commands.
func (d *direct) newParallelCommit(commands int) *parallelCommit {
	anchors := make([]op.Name, len(d.parts))
	for i := range d.parts {
		anchors[i] = d.parts[i].multi.Target()
	}
	return d.c.newParallelCommit(d.record.id, op.Part{Anchors: anchors, Deadline: d.deadline, Commands: uint32(commands)})
}

// prepareAll sends the parts of a parallel commit. Its results are those of parallelCommit.conclude.
func (d *direct) prepareAll(ctx context.Context, p *parallelCommit, results []op.Result) (op.Timestamp, error) {
	ops := make([]op.Op, len(d.parts))
	for i := range d.parts {
		ops[i] = &op.Prepare{Multi: d.parts[i].multi, Txn: d.record.id, Primary: d.record.primary, Part: p.part(i)}
	}
	out := d.send(ctx, ops)
	at, err := p.conclude(out, func(i int) []op.Name { return d.parts[i].names() })
	for i := range out {
		if at > 0 && out[i].Err != nil {
			return 0, errRepliesLost
		}
		d.parts[i].put(results, out[i].Sub)
	}
	return at, err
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
