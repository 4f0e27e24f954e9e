package node

import (
	"context"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// AdvanceClock makes the cluster's clock go on above a timestamp. It is for a cluster of this one node, which is being filled from a
// backup: what it gives out is to be above all that the cluster that was backed up had given out.
func (n *Node) AdvanceClock(ctx context.Context, to op.Timestamp) error {
	if err := n.tso.Advance(to); err != nil {
		return err
	}
	_, err := n.router.Now(ctx, 1) // not before the log has a bound above it
	return err
}

// BeginHistory makes the present the beginning of the history: reads of what was before are refused, as there is nothing to answer them
// from. It is for a cluster of this one node, as AdvanceClock is.
func (n *Node) BeginHistory(ctx context.Context) error {
	var safe op.Timestamp
	err := n.history.change(ctx, func(d *pastDocument, now op.Timestamp) error {
		safe, d.Safe = now, now
		return nil
	})
	if err != nil {
		return err
	}
	for _, r := range n.Replicas() {
		if r.ID() == fsm.Meta {
			continue
		}
		if _, err := r.Write(ctx, fsm.Unit{&op.SafePoint{At: safe}}); err != nil {
			return fmt.Errorf("partition %d: %w", r.ID(), err)
		}
	}
	return nil
}
