package partition

import (
	"context"
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// Read runs read-only operations on one state: the current one for mvcc.Latest, which is linearizable, else the one at a
// timestamp, which must have been given out by the clock before.
func (r *Replica) Read(ctx context.Context, at op.Timestamp, ops []op.Op) ([]op.Result, error) {
	if r.term.Load() == 0 {
		return nil, ErrNotLeader
	}
	all := r.stats.reads.Add(uint64(len(ops)))
	r.meter.sample(all-uint64(len(ops)), all, ops)
	if o, ok := ops[0].(*op.Advise); ok && len(ops) == 1 {
		res, err := r.advise(ctx, o)
		return []op.Result{res}, err
	}
	results, err := r.read(ctx, at, ops)
	if _, ok := ops[0].(*op.Changes); ok && err == nil {
		r.noteRecent(ctx, r.term.Load())
	}
	if !errors.Is(err, mvcc.ErrNeedsTime) {
		return results, err
	}
	for {
		if at, err = r.cfg.Stamper.Next(ctx, 1); err != nil {
			return nil, errors.Join(ErrNoClock, err)
		}
		if results, err = r.read(ctx, at, ops); err != nil || !overtaken(ops, results) || ctx.Err() != nil {
			return results, err
		}
	}
}

func overtaken(ops []op.Op, results []op.Result) bool {
	for i, o := range ops {
		if op.Overtaken(o, &results[i]) {
			return true
		}
	}
	return false
}

func (r *Replica) read(ctx context.Context, at op.Timestamp, ops []op.Op) ([]op.Result, error) {
	restores, term := r.machine.Restores(), r.term.Load()
	if at != mvcc.Latest {
		if err := r.floor.raise(ctx, at); err != nil {
			return nil, err
		}
	}
	if err := r.certain(ctx); err != nil {
		return nil, err
	}
	if at == mvcc.Latest {
		if results, ok := r.machine.ReadCached(ops); ok {
			for i, o := range ops {
				r.tellLock(o, &results[i])
			}
			return results, nil
		}
	} else if results, ok := r.readSettled(at, ops, restores); ok {
		return results, nil
	}
	if _, ok := ops[0].(*op.Scan); ok {
		b := beginBulk(Part{Replica: r})
		defer b.rest(ctx)
	}
	return r.readStore(ctx, at, ops, restores, term)
}

// certain returns when it is sure that this replica led after the call began, and has applied all that was committed then.
func (r *Replica) certain(ctx context.Context) error {
	err := r.group.ReadIndex(ctx)
	if errors.Is(err, raftgroup.ErrNotLeader) || errors.Is(err, raftgroup.ErrNotReady) {
		return ErrNotLeader
	}
	return err
}

// readSettled answers from the cache, if it can.
func (r *Replica) readSettled(at op.Timestamp, ops []op.Op, restores uint64) ([]op.Result, bool) {
	results, ok := r.machine.ReadSettled(at, ops)
	if !ok || r.machine.Restores() != restores {
		return nil, false
	}
	for i, o := range ops {
		r.tellLock(o, &results[i])
	}
	return results, true
}

// readStore answers from the store. restores is what the machine said before this replica was sure to lead.
func (r *Replica) readStore(ctx context.Context, at op.Timestamp, ops []op.Op, restores, term uint64) ([]op.Result, error) {
	names, recent := r.namesOf(term, ops)
	generation, epoch := r.machine.Generation(), r.machine.State().Epoch
	snap := r.cfg.Store.Snapshot()
	defer snap.Close()
	if r.machine.Restores() != restores {
		// The leadership was lost after it was confirmed, and the store may be half of what the new leader has sent.
		return nil, ErrNotLeader
	}
	results := make([]op.Result, len(ops))
	for i, o := range ops {
		if i > 0 && ctx.Err() != nil {
			return nil, ctx.Err() // each may look at a whole range, and nobody waits any more
		}
		res, err := r.readOne(snap, at, o, names, recent)
		if err != nil {
			return nil, err
		}
		r.tellLock(o, &res)
		results[i] = res
	}
	if r.machine.State().Epoch != epoch {
		// It may own names by now of which the snapshot has what a replica had that was behind: that of a neighbour it has taken over.
		return nil, ErrNotLeader
	}
	r.met(results)
	return results, r.machine.Warm(generation, snap, ops)
}

// namesOf are the names that a read of changes, which is always the only one, has to look at. Not recent: all with the prefix, or it is
// another read.
func (r *Replica) namesOf(term uint64, ops []op.Op) (names []op.Name, recent bool) {
	if o, ok := ops[0].(*op.Changes); ok && len(ops) == 1 {
		return r.recentNames(term, o)
	}
	return nil, false
}

func (r *Replica) readOne(snap *storage.Snapshot, at op.Timestamp, o op.Op, names []op.Name, recent bool) (op.Result, error) {
	if c, ok := o.(*op.Changes); ok && recent {
		return r.machine.ReadChanges(snap, at, c, names)
	}
	return r.machine.Read(snap, at, o)
}

// tellLock completes the answer of a LockInfo with what only the leader knows: what is left of the leases, and how many wait.
func (r *Replica) tellLock(o op.Op, res *op.Result) {
	if res.Lock != nil {
		name := o.(*op.LockInfo).Name
		r.leases.remaining(name, res.Lock)
		res.Int = int64(r.waiters.waiting(name))
	}
}
