package recovery

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/txn/participant"
)

// transaction is what the chosen replicas know about a transaction that used intents.
type transaction struct {
	committed op.Timestamp // The commit timestamp, or 0 if no commit is known.
	// rolledBack is set if a replica has removed intents of it without committing them.
	rolledBack bool
	primary    op.Name   // It is zero if it is not known.
	names      []op.Name // The keys that got intents, if they are known. See op.Unlisted.
	hasRecord  bool
	// pipelined is set if the transaction commits several commands of a pipeline. It has versions below
	// its commit timestamp too.
	pipelined bool
	intents   []op.Intent // Those that are unresolved.

	// anchors are those of a parallel commit, if they are known.
	anchors []op.Name
	// staging is the primary's record while a parallel commit is undecided, and prepared has the
	// records of the other parts.
	staging  *op.TxnState
	prepared []*op.TxnState
}

// decideParallel completes the evidence of a parallel commit whose decision is not known.
func (t *transaction) decideParallel(id op.TxnID) {
	if len(t.anchors) == 0 || len(t.names) > 0 {
		return
	}
	parts := t.prepared
	if t.staging != nil {
		parts = append([]*op.TxnState{t.staging}, parts...)
	}
	for _, p := range parts {
		t.names = append(t.names, p.Names...)
	}
	if len(parts) < len(t.anchors) {
		t.names = append(t.names, t.anchors...) // An anchor stands for the names of a missing part.
		return
	}
	if t.staging != nil && t.committed == 0 && !t.rolledBack {
		t.committed = participant.Decision(id, parts).At
		// The client may have been told of the commit. But the coordinator may also have aborted the
		// transaction, so an intent that is gone may have been removed.
		t.rolledBack = len(t.intents) < len(t.names)
	}
}

// before returns a timestamp below all versions of a committed transaction.
func (t *transaction) before() op.Timestamp {
	if t.pipelined {
		return t.committed - op.PipelineOpsMax
	}
	return t.committed - 1
}

// evidence collects transactions from stores and logs. A store forgets a transaction as soon as a
// quorum of each partition has resolved it, which a surviving replica may not have. The logs
// remember it for longer.
type evidence struct {
	transactions map[op.TxnID]*transaction
	// logFrom is the timestamp after which a replica's log has all its commands.
	logFrom map[*replica]op.Timestamp
}

func collectEvidence(ctx context.Context, all ranges) (*evidence, error) {
	ev := &evidence{map[op.TxnID]*transaction{}, map[*replica]op.Timestamp{}}
	for _, rg := range all.present() {
		snap := rg.replica.survivor.store.Snapshot()
		err := errors.Join(ev.addRecords(snap, rg), ev.addIntents(snap, rg))
		if _, scanned := ev.logFrom[rg.replica]; !scanned && err == nil {
			err = ev.addLog(ctx, snap, rg.replica)
		}
		if snap.Close(); err != nil {
			return nil, fmt.Errorf("%s: partition %d: %w", rg.replica.survivor.dir, rg.replica.id, err)
		}
	}
	for id, t := range ev.transactions {
		t.decideParallel(id)
	}
	return ev, nil
}

func (ev *evidence) of(id op.TxnID) *transaction {
	if ev.transactions[id] == nil {
		ev.transactions[id] = new(transaction)
	}
	return ev.transactions[id]
}

// describe records the primary key and, if there are any, the names of a transaction.
func (ev *evidence) describe(id op.TxnID, primary op.Name, names []op.Name) *transaction {
	t := ev.of(id)
	t.primary = primary.Clone()
	if len(t.names) == 0 {
		for _, n := range names {
			t.names = append(t.names, n.Clone())
		}
	}
	return t
}

func (ev *evidence) addRecords(r mvcc.Reader, rg *keyRange) error {
	lo, hi := storage.Bounds(storage.KindRecord, 0, rg.from, rg.to)
	return r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		primary, id, err := storage.ParseRecord(key)
		if err != nil {
			return false, err
		}
		state, err := participant.Decode(value)
		if err == nil {
			ev.addRecord(id, primary, &state)
		}
		return true, err
	})
}

func (ev *evidence) addRecord(id op.TxnID, anchor op.Name, state *op.TxnState) {
	if state.Status == op.TxnPrepared {
		t := ev.describe(id, state.Anchors[0], nil)
		t.prepared = append(t.prepared, state)
		return
	}
	t := ev.describe(id, anchor, nil)
	t.hasRecord = true
	switch state.Status {
	case op.TxnStaging:
		t.staging, t.anchors = state, state.Anchors
		return
	case op.TxnCommitted:
		t.committed = state.At
	}
	ev.describe(id, anchor, state.Names)
}

// addPart records what a logged Prepare or Prewrite shows. part may be nil.
func (t *transaction) addPart(part *op.Part, pipelined bool) {
	t.pipelined = pipelined
	if part != nil && len(t.anchors) == 0 {
		for _, anchor := range part.Anchors {
			t.anchors = append(t.anchors, anchor.Clone())
		}
	}
}

func (ev *evidence) addIntents(r mvcc.Reader, rg *keyRange) error {
	for _, space := range op.DataSpaces {
		err := mvcc.Intents(r, space, rg.from, func(i op.Intent) (bool, error) {
			if !fsm.InRange(i.Name.Key, rg.from, rg.to) {
				return false, nil
			}
			t := ev.describe(i.Txn, i.Primary, nil)
			i.Primary = t.primary
			t.intents = append(t.intents, i)
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (ev *evidence) addLog(ctx context.Context, r mvcc.Reader, rep *replica) error {
	from, merged := rep.state.Last, op.Timestamp(0)
	_, err := rep.log.Scan(func(le raftgroup.Entry) error {
		e, err := fsm.DecodeEntry(le.Data)
		if err != nil || le.Index > rep.state.Index || e.Term != le.Term {
			return ctx.Err() // The entry had no effect.
		}
		ts := e.First
		for _, batch := range e.Batches {
			for _, o := range batch {
				from, ts = min(from, ts), ts+op.Timestamp(op.Timestamps(o))
				if o.Kind() == op.KindMerge {
					merged = ts // The log of the subsumed partition is gone.
				}
				ev.addOp(r, o, ts-1)
			}
		}
		return ctx.Err()
	})
	if !rep.end.Truncated {
		from = 0
	}
	ev.logFrom[rep] = max(from, merged)
	return err
}

// addOp records what a logged operation, whose last timestamp is ts, shows about a transaction.
func (ev *evidence) addOp(r mvcc.Reader, o op.Op, ts op.Timestamp) {
	switch o := o.(type) {
	case *op.Prewrite:
		ev.describe(o.Txn, o.Primary, o.Names).addPart(o.Part, o.Pipelined)
	case *op.PrewriteSince:
		ev.describe(o.Txn, o.Primary, o.Names).addPart(o.Part, o.Pipelined)
	case *op.Prepare:
		ev.describe(o.Txn, o.Primary, nil).addPart(o.Part, o.Behind() != nil)
	case *op.DecideTxn:
		if o.At > 0 {
			ev.describe(o.Txn, o.Primary, o.Names) // The record may have been aborted first.
		}
	case *op.CommitMulti:
		// The log does not have the result, but only a commit leaves a version at its timestamp.
		t := ev.describe(o.Txn, o.Primary, o.Names)
		for _, sub := range o.Ops {
			if seen, _, err := mvcc.NewAt(r, ts).WithoutValues().Seen(sub.Target()); err == nil && seen.TS == ts {
				t.committed = ts
			}
		}
	case *op.Resolve:
		if t := ev.of(o.Txn); o.Committed {
			t.committed = o.At
		} else {
			t.rolledBack = true
		}
	}
}
