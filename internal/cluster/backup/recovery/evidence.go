package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/txn"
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
	if t.primary = cloneName(primary); len(t.names) == 0 {
		for _, n := range names {
			t.names = append(t.names, cloneName(n))
		}
	}
	return t
}

func cloneName(n op.Name) op.Name {
	return op.Name{Space: n.Space, Key: bytes.Clone(n.Key), Sub: bytes.Clone(n.Sub)}
}

func (ev *evidence) addRecords(r mvcc.Reader, rg *keyRange) error {
	lo, hi := storage.Bounds(storage.KindRecord, 0, rg.from, rg.to)
	return r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		primary, id, err := storage.ParseRecord(key)
		if err != nil {
			return false, err
		}
		state, err := txn.Decode(value)
		t := ev.describe(id, primary, state.Names)
		if t.hasRecord = true; state.Status == op.TxnCommitted {
			t.committed = state.At
		}
		return true, err
	})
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
		ev.describe(o.Txn, o.Primary, o.Names).pipelined = o.Pipelined
	case *op.PrewriteSince:
		ev.describe(o.Txn, o.Primary, o.Names).pipelined = o.Pipelined
	case *op.Prepare:
		ev.describe(o.Txn, o.Primary, nil).pipelined = o.Behind() != nil
	case *op.CommitMulti:
		// The log does not have the result, but only a commit leaves a version at its timestamp.
		t := ev.describe(o.Txn, o.Primary, o.Names)
		behind := o.Behind()
		t.pipelined = behind != nil
		for i, sub := range o.Ops {
			at := ts
			if i < len(behind) {
				at -= op.Timestamp(behind[i])
			}
			if seen, _, err := mvcc.NewAt(r, at).WithoutValues().Seen(sub.Target()); err == nil && seen.TS == at {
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
