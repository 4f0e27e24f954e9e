package commit

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/op"
)

// Known is a transaction whose operations are known in advance. At least one is a write.
type Known struct {
	Txn
	Ops     []op.Op
	Watches []op.ReadVersion
	// Latched lets the parts wait for intents. The transactions of these intents cannot be waiting for this one, because
	// a commit without latches gets a conflict instead, in its prewrites, its validation and its check of holds.
	Latched bool
	// BusyPrimary is set if other transactions write the key of the first write at the same time.
	BusyPrimary bool
}

// Direct makes one attempt to commit known operations. Each partition applies its own part to the current state, so
// the transaction needs no snapshot and no read validation. A part leaves intents, also on names that it only read. No
// other writer can change them before the commit timestamp C, so the whole transaction is equivalent to running at C.
//
// The parts form a parallel commit, unless other transactions use a name in the primary partition at the same time,
// such as the lease or lock of a precondition. That part then runs last. It leaves no intents, so those transactions do
// not exclude each other, but it takes a second round of log entries.
//
// The deadline of a parallel commit cannot be extended, so a large transaction has a pending record instead.
func (d *Driver) Direct(ctx context.Context, k *Known) (Result, error) {
	x := d.newDirect(ctx, k)
	if k.Latched {
		x.send = d.router.Do
	}
	isPrecondition := func(o op.Op) bool { return op.Is(o, op.Precondition) }
	return x.commit(func() ([]op.Op, error) {
		primaryLast := k.BusyPrimary || slices.ContainsFunc(x.parts[0].multi.Ops, isPrecondition)
		if !primaryLast && x.extension != 0 {
			return x.twoPhase()
		}
		if !primaryLast {
			return x.parallel(0), nil
		}
		expiry, err := x.prepareParts(x.parts[1:], x.results)
		return []op.Op{&op.CommitMulti{Multi: x.parts[0].multi, Txn: x.id, Primary: x.primary,
			Deadline: x.lastTimestamp(), EarliestExpiry: expiry, Names: x.names}}, err
	})
}

// direct is an attempt whose commit point has results.
type direct struct {
	*attempt
	parts   []part // the first is the primary's
	results []op.Result
}

// part holds a transaction's operations in one partition and the indexes of their results.
type part struct {
	multi op.Multi
	index []int
	// ranAt is the timestamp at which a Prepare ran the first command of a pipeline.
	ranAt op.Timestamp
}

// directOpTime is what each operation adds to the deadline of a direct commit.
const directOpTime = 100 * time.Microsecond

// newDirect returns an attempt whose primary is the partition of the first assertion, or else of the first write.
func (d *Driver) newDirect(ctx context.Context, k *Known) *direct {
	parts, first := d.divide(k.Ops, k.Watches), op.FirstWrite(k.Ops)
	first = max(first, slices.IndexFunc(k.Ops, op.IsAssertion)) // An assertion counts as a write.
	i := slices.IndexFunc(parts, func(p part) bool { return slices.Contains(p.index, first) })
	parts[0], parts[i] = parts[i], parts[0]
	extra := time.Duration(len(k.Ops))*directOpTime + transferTime(chunk.Weight(k.Ops, op.Size))
	return &direct{d.newAttempt(ctx, k.Txn, parts[0].multi.Target(), extra), parts, make([]op.Result, len(k.Ops))}
}

// divide divides operations and watches by partition. It uses one range map, so no key is in two parts.
func (d *Driver) divide(ops []op.Op, watches []op.ReadVersion) (parts []part) {
	at, state := map[uint32]int{}, d.router.State()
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

// parallel returns all parts as the commit point. commands is op.Part.Commands.
func (x *direct) parallel(commands int) []op.Op {
	anchors := make([]op.Name, len(x.parts))
	for i := range x.parts {
		anchors[i] = x.parts[i].multi.Target()
	}
	ops := make([]op.Op, len(x.parts))
	for i, part := range x.parallelParts(anchors, 0, commands) {
		ops[i] = &op.Prepare{Multi: x.parts[i].multi, Txn: x.id, Primary: x.primary, Part: &part}
	}
	return ops
}

// twoPhase writes a pending record and then all parts, and returns the commit point.
func (x *direct) twoPhase() ([]op.Op, error) {
	if err := x.writeRecord(); err != nil {
		return nil, err
	}
	expiry, err := x.prepareParts(x.parts, x.results)
	if err != nil {
		return nil, err
	}
	point, err := x.commitRecord(1)
	if err == nil && expiry != 0 && expiry <= point.At {
		err = Conflict(Expired)
	}
	return []op.Op{point}, err
}

// writeRecord writes the pending record for parts whose intents are not known in advance.
func (a *attempt) writeRecord() error {
	return PhaseError(a.prepare([]op.Op{a.begin(op.UnlistedIntents())}))
}

// prepareParts runs parts that write no record. It returns the earliest expiry time of what they have read, or 0.
func (a *attempt) prepareParts(parts []part, results []op.Result) (expiry op.Timestamp, err error) {
	ops := make([]op.Op, len(parts))
	for i := range parts {
		ops[i] = &op.Prepare{Multi: parts[i].multi, Txn: a.id, Primary: a.primary}
	}
	out := a.prepare(ops)
	for i := range out {
		expiry = op.EarlierExpiry(expiry, out[i].ExpireAt)
		parts[i].put(results, out[i].Sub)
	}
	return expiry, PhaseError(out)
}

// commit is run for a commit point that consists of the first parts, or of none after twoPhase.
func (x *direct) commit(prepare func() ([]op.Op, error)) (Result, error) {
	res, err := x.run(prepare)
	res.Results = x.results
	for i := range res.Point {
		x.parts[i].put(res.Results, res.Point[i].Sub)
	}
	if err == nil && !x.pending && slices.ContainsFunc(res.Point, inDoubt) {
		err = ErrRepliesLost
	}
	return res, err
}

func (p *part) put(results, sub []op.Result) {
	for k := range sub {
		if k == len(p.index) { // the op.Pipeline
			p.ranAt = sub[k].TS
			break
		}
		results[p.index[k]] = sub[k]
	}
}
