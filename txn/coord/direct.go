package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/op"
)

// direct is one attempt to commit operations that are known in advance across partitions. Each partition
// applies its own part to the current state, so the transaction needs no snapshot and no read
// validation. A part leaves intents, also on names that it only read. No other writer can change them
// before the commit timestamp C, so the whole transaction is equivalent to running at C.
type direct struct {
	*commit
	parts   []part // the first is the primary's
	results []op.Result
	expiry  op.Timestamp // the earliest expiry time of what the prepared parts have read, or 0
}

// part holds a transaction's operations in one partition and the indexes of their results.
type part struct {
	multi op.Multi
	index []int
	// provisional is the timestamp at which a Prepare ran the first command of a pipeline.
	provisional op.Timestamp
}

// directOpTime is what each operation adds to the deadline of a direct commit.
const directOpTime = 100 * time.Microsecond

func firstWrite(ops []op.Op) int {
	return slices.IndexFunc(ops, func(o op.Op) bool { return !o.ReadOnly() })
}

// newDirect returns an attempt whose primary is the partition of the first write. A retry takes its ID from
// the oracle, because the conflict may have been a deadline that was estimated too early.
func (c *Coordinator) newDirect(ctx context.Context, ops []op.Op, watches []op.ReadVersion, retry bool) (*direct, error) {
	id, now, err := c.directID(ctx, retry)
	if err != nil {
		return nil, err
	}
	parts, first := c.divide(ops, watches), firstWrite(ops)
	i := slices.IndexFunc(parts, func(p part) bool { return slices.Contains(p.index, first) })
	parts[0], parts[i] = parts[i], parts[0]
	timeout := c.o.Deadline + time.Duration(len(ops))*directOpTime + transferTime(totalWeight(ops, op.Size))
	m := c.newCommit(ctx, id, parts[0].multi.Target(), now.Add(timeout.Milliseconds()))
	return &direct{commit: m, parts: parts, results: make([]op.Result, len(ops))}, nil
}

// directID returns an ID and an estimate of the current timestamp.
func (c *Coordinator) directID(ctx context.Context, fresh bool) (id op.TxnID, now op.Timestamp, err error) {
	if fresh {
		id, err = c.router.Now(ctx, 1)
		return id, id, err
	}
	stocked, _, err := c.ids.Stocked(ctx)
	return stocked.TS, stocked.Now(), err
}

// divide divides operations and watches by partition. It uses one range map, so no key is in two parts.
func (c *Coordinator) divide(ops []op.Op, watches []op.ReadVersion) (parts []part) {
	at, state := map[uint32]int{}, c.router.State()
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

// run commits the parts of one transaction. They form a parallel commit, unless other transactions use a name
// in the primary partition at the same time: the lease or lock of a precondition, or with shared the key of
// the first write. That part then runs last. It leaves no intents, so those transactions do not exclude each
// other, but it takes a second round of log entries.
func (d *direct) run(shared bool) error {
	isPrecondition := func(o op.Op) bool { return op.Is(o, op.Precondition) }
	if !shared && !slices.ContainsFunc(d.parts[0].multi.Ops, isPrecondition) {
		_, err := d.parallel(0)
		return err
	}
	if err := d.prepareParts(d.parts[1:], d.results); err != nil {
		d.end(0, err)
		return err
	}
	_, err := d.decideWith(&op.CommitMulti{Multi: d.parts[0].multi, Txn: d.id, Primary: d.primary,
		Deadline: d.lastTimestamp(), EarliestExpiry: d.expiry, Names: d.names})
	return err
}

// parallel commits all parts at once. commands is op.Part.Commands.
func (d *direct) parallel(commands int) (op.Timestamp, error) {
	anchors := make([]op.Name, len(d.parts))
	for i := range d.parts {
		anchors[i] = d.parts[i].multi.Target()
	}
	ops := make([]op.Op, len(d.parts))
	for i, part := range d.commit.parallel(anchors, 0, commands) {
		ops[i] = &op.Prepare{Multi: d.parts[i].multi, Txn: d.id, Primary: d.primary, Part: &part}
	}
	return d.decideWith(ops...)
}

// prepareParts runs parts that write no record.
func (d *direct) prepareParts(parts []part, results []op.Result) error {
	ops := make([]op.Op, len(parts))
	for i := range parts {
		ops[i] = &op.Prepare{Multi: parts[i].multi, Txn: d.id, Primary: d.primary}
	}
	out := d.prepare(ops)
	for i := range out {
		d.expiry = op.EarlierExpiry(d.expiry, out[i].ExpireAt)
		parts[i].put(results, out[i].Sub)
	}
	return phaseError(out)
}

// decideWith sends the first parts as the commit point, and ends the attempt.
func (d *direct) decideWith(ops ...op.Op) (op.Timestamp, error) {
	out, at, err := d.decide(ops...)
	d.end(at, err)
	for i := range out {
		d.parts[i].put(d.results, out[i].Sub)
	}
	if err == nil && slices.ContainsFunc(out, inDoubt) {
		return 0, errRepliesLost
	}
	return at, err
}

// end is commit.end. If the transaction was too large, it waits, because the attempt on a snapshot that
// follows would meet the intents.
func (d *direct) end(at op.Timestamp, err error) {
	if errors.Is(err, errTooLarge) {
		d.abortWait = resolveTimeout
	}
	d.commit.end(at, err)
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
