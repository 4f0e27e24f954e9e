package controller

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
)

// Execute continues a split or merge of a partition that this node leads, without the executor.
func (c *Controller) Execute(ctx context.Context, change *placement.Change) error {
	if change.Kind == placement.Merge {
		return c.executeMerge(ctx, c.cfg.Replicas.Get(change.Range), change)
	}
	return c.executeSplit(ctx, c.cfg.Replicas.Get(change.Range), change)
}

// CallMerge runs one merge step on this node, and returns the right partition's epoch.
func (c *Controller) CallMerge(ctx context.Context, act string, left, right *partition.Replica, at uint64) (uint64, error) {
	s := left.Machine().State()
	resp, err := c.handleMerge(ctx, mergeRequest{Act: mergeAction(act), Left: left.ID(), Right: right.ID(),
		Epoch: s.Epoch, From: s.To, At: at})
	return resp.Epoch, err
}
