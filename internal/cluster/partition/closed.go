package partition

import (
	"context"
	"math"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Replica reads. A follower serves reads at a closed timestamp: one at or below which it has all
// writes and no more will be added. While it has readers, it periodically asks the leader to close
// a timestamp. Timestamps increase along the log, so the last applied timestamp is closed too.
//
// A read sees the state after a prefix of the log, at one timestamp, and neither goes backwards on
// one replica. No entry outside that prefix has a timestamp at or below it: the leader raises its
// max read timestamp, waits for entries in flight and then confirms its leadership, so any later
// leader starts above it. A read that meets an intent which might commit at or below the timestamp
// goes to the leader instead. Staleness is measured on this node's monotonic clock, from before the
// timestamp was allocated.
//
// An ordered scan uses the same mechanism, but has the leaders close its own timestamp. It is therefore never stale.

// closed says that the replica is complete up to at once it has applied index.
type closed struct {
	at    op.Timestamp
	index uint64
	asOf  time.Duration // monotonic time; at is above all timestamps allocated before it
}

// UnknownTime is the time of a closed timestamp that need not be fresh.
const UnknownTime time.Duration = math.MinInt64

// CloseAt closes a timestamp that the oracle has allocated, on the leader. No write at or below it can follow,
// and the state at the returned index contains all earlier ones. It returns the same errors as Read.
func (r *Replica) CloseAt(ctx context.Context, by Confirmer, at op.Timestamp) (index uint64, err error) {
	if err := r.prepareRead(ctx, at, by); err != nil {
		return 0, err
	}
	if r.Frozen() {
		return 0, ErrNotLeader // it may have been subsumed, and its keys written at later timestamps
	}
	return r.machine.Applied(), nil
}

// AdvanceClosed waits until the replica has applied index, and then records a timestamp that the
// leader has closed, and that was allocated after asOf. It fails if ctx ends first.
func (r *Replica) AdvanceClosed(ctx context.Context, at op.Timestamp, index uint64, asOf time.Duration) error {
	if r.machine.Applied() < index {
		if err := r.group.WaitApplied(ctx, index); err != nil {
			return err
		}
	}
	for {
		old, next := r.closed.Load(), &closed{at, index, asOf}
		if old != nil {
			next = &closed{max(at, old.at), max(index, old.index), max(asOf, old.asOf)}
		}
		if r.closed.CompareAndSwap(old, next) {
			return nil
		}
	}
}

// HasClosed reports whether the replica has all writes at or below a timestamp, and no more can follow.
func (r *Replica) HasClosed(at op.Timestamp) bool {
	c := r.closed.Load()
	return c != nil && c.at >= at && r.machine.Applied() >= c.index
}

// ClosedAsOf returns the monotonic time as of which the replica's state is known to be complete.
func (r *Replica) ClosedAsOf() (asOf time.Duration, known bool) {
	if c := r.closed.Load(); c != nil && c.asOf != UnknownTime {
		return c.asOf, true
	}
	return 0, false
}

// ReadClosed runs reads on the local replica at one timestamp, which was allocated at since or
// later. If ok is false, the caller must send all of them to the leader.
func (r *Replica) ReadClosed(since time.Duration, ops []op.Op) (results []op.Result, ok bool) {
	c := r.closed.Load()
	restored, whole := r.machine.Stable()
	state := r.machine.State()
	if c == nil || c.asOf < since || !whole || state.Index < c.index {
		return nil, false
	}
	err := r.cfg.Limits.runGated(r.ctx, false, func(observer fsm.RecordObserver) {
		results, ok = r.readClosedAt(max(c.at, state.Last), ops, restored, observer)
	})
	return results, err == nil && ok && r.machine.ReadEpoch() == state.ReadEpoch() // see readAdmitted
}

// ReadApplied runs a read on the local replica at the last timestamp that it has applied, which it returns.
// ok is false if the read has failed, or would have to wait for an intent or at the CPU gate.
func (r *Replica) ReadApplied(o op.Op) (result op.Result, at op.Timestamp, ok bool) {
	restored, whole := r.machine.Stable()
	state := r.machine.State()
	meter := &readMeter{ctx: r.ctx, gate: r.cfg.Limits.Gate}
	defer meter.turn.Leave()
	results, ok := r.readClosedAt(state.Last, []op.Op{o}, restored, meter)
	if !whole || !ok || r.machine.ReadEpoch() != state.ReadEpoch() {
		return op.Result{}, 0, false
	}
	return results[0], state.Last, true
}

// readClosedAt runs reads at a closed timestamp. restored is the earlier result of Machine.Stable.
func (r *Replica) readClosedAt(at op.Timestamp, ops []op.Op, restored uint64, observer fsm.RecordObserver) (results []op.Result, ok bool) {
	slot, err := r.cfg.Limits.Reads.acquire(r.ctx)
	if err != nil {
		return nil, false
	}
	defer slot.release()
	snap := r.cfg.Store.Snapshot()
	defer snap.Close()
	if again, whole := r.machine.Stable(); !whole || again != restored {
		return nil, false
	}
	store := fsm.Observed(snap, observer)
	results = make([]op.Result, len(ops))
	size := 0
	for i, o := range ops {
		res, err := r.machine.Read(store, at, o)
		// The router charges large results to the client's memory only if the leader serves them.
		size += res.DataBytes()
		if err != nil || res.Status != op.OK || size > readBytesMax {
			return nil, false
		}
		results[i] = res
	}
	return results, true
}
