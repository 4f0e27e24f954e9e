package coord

import (
	"context"
	"fmt"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Snapshot returns a Doer that reads at one timestamp, and that timestamp. Zero means now or
// slightly later. A read is allowed only at a timestamp that the oracle has reached, because
// nothing is written at or below it afterwards. The oracle is not asked if this node has already
// seen such a timestamp.
func (c *Coordinator) Snapshot(ctx context.Context, at op.Timestamp) (Doer, op.Timestamp, error) {
	if at > 0 && uint64(at) <= c.observed.Load() {
		return &snapshot{router: c.router, assert: c.driver.Assert, at: at}, at, nil
	}
	now, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, 0, err
	}
	c.observed.Store(uint64(now))
	if at == 0 {
		return &snapshot{router: c.router, assert: c.driver.Assert, at: now, movable: true}, now, nil
	}
	if at > now {
		return nil, 0, inFuture(at)
	}
	return &snapshot{router: c.router, assert: c.driver.Assert, at: at}, at, nil
}

func inFuture(at op.Timestamp) error {
	return fmt.Errorf("%w: timestamp %d is in the future", router.ErrFuture, at)
}

type snapshot struct {
	router Router
	assert func(context.Context, *op.LockHeld) (op.Result, error)
	at     op.Timestamp
	// movable is set for a snapshot of the current state until its first read has returned. It moves
	// to a later timestamp if a NOREV value was replaced in the meantime.
	movable bool
}

// Do reads at the snapshot's timestamp, and refuses writes. An assertion concerns the current state.
func (s *snapshot) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	if len(ops) == 1 && op.IsAssertion(ops[0]) {
		res, err := s.assert(ctx, ops[0].(*op.LockHeld))
		return []op.Outcome{{Result: res, Err: err}}
	}
	if op.FirstWrite(ops) >= 0 {
		return slices.Repeat([]op.Outcome{{Err: ErrReadOnly}}, len(ops))
	}
	for {
		out := s.router.ReadAt(ctx, s.at, ops, true)
		if !s.movable {
			return out
		}
		if !superseded(ops, out) {
			s.movable = false
			return out
		}
		now, err := s.router.Now(ctx, 1)
		if err != nil {
			return out
		}
		s.at = now
	}
}

func superseded(ops []op.Op, out []op.Outcome) bool {
	for i, o := range ops {
		if out[i].Err == nil && op.Superseded(o, &out[i].Result) {
			return true
		}
	}
	return false
}
