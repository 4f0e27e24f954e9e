package coord

import (
	"context"
	"maps"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/locks"
)

// The preconditions IFHELD and LEASE only read their lock or lease, and the commit validates that like any other read.
// So they can run at the leader and in a step, unlike the operations that change a lock or a lease.

// takesPrecondition reports whether o is a precondition that can run at the leader or in a step. No latch holds up the
// changes of a lock or a lease. Steps that keep conflicting therefore go on without those that depend on one.
func (t *tx) takesPrecondition(o op.Op) bool {
	return (o.Kind() == op.KindLockHeld || o.Kind() == op.KindLeaseAttach) && (t.steps == nil || t.steps.attempt <= 1)
}

// checkInStep runs a precondition of a step. A step whose precondition does not hold for certain runs alone, where
// the state machine decides with its lease clock and its exact count of attachments.
func (t *tx) checkInStep(ctx context.Context, o op.Op) (op.Result, error) {
	t.prefetchFor(ctx, o)
	if attach, ok := o.(*op.LeaseAttach); ok {
		counted := *attach
		counted.Ahead = stepWritesMax // The counter lacks the attachments of this commit, and perhaps of the previous one.
		o = &counted
	}
	res, err := fsm.RunOn(view{t: t, ctx: ctx, now: t.clock()}, o)
	if err == nil && !res.Done {
		err = errRunsAlone
	}
	return res, err
}

// RunOut implements locks.Timer for a step, by cluster time. The commit must precede the end of the hold.
func (v view) RunOut(_ []byte, h *locks.Hold) bool {
	if v.t.steps == nil {
		return false
	}
	end := h.Granted.Add(h.TTLMilli)
	v.t.set.expireAt(end)
	return end <= v.t.clock()
}

// prefetchFor reads the names of a precondition with one request. The other steps are likely to have similar ones, so
// for the first precondition of each kind it also reads those that they would need: every expected key as a lock, or
// its attachment to the same lease.
func (t *tx) prefetchFor(ctx context.Context, o op.Op) {
	if _, known := t.set.prefetched[keyOf(o.Target())]; known || len(t.set.prefetched) == 0 {
		return
	}
	names, similar := []op.Name{o.Target()}, func(n op.Name) op.Name { return op.Lock(n.Key) }
	if attach, ok := o.(*op.LeaseAttach); ok {
		similar = attach.ID.Attachment
		names = append(names, attach.ID.Counter(), similar(attach.Name))
	}
	if !slices.Contains(t.steps.prefetchedFor, o.Kind()) {
		t.steps.prefetchedFor = append(t.steps.prefetchedFor, o.Kind())
		for _, p := range t.set.prefetched {
			if p.id.Space == op.SpaceKey {
				names = append(names, similar(p.id))
			}
		}
	}
	maps.Copy(t.set.prefetched, t.c.prefetch(ctx, t.snap, names))
}
