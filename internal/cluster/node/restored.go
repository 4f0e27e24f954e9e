package node

import (
	"context"

	"kahuna/internal/op"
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
