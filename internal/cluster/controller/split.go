package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// changesAtOnce limits the splits and merges that this node executes concurrently.
const changesAtOnce = 8

// changeCooldown is how long the planner leaves a partition alone after a split or merge.
const changeCooldown = time.Minute

// runExecutor executes the planned splits and merges of the partitions that this node leads. It
// keeps no state: the partition's own state shows the progress, so the next leader can continue.
func (c *Controller) runExecutor(ctx context.Context) {
	tick := time.Tick(nodestatus.PollInterval)
	for {
		c.executeChanges(ctx)
		select {
		case <-c.changePlanned:
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

func (c *Controller) executeChanges(ctx context.Context) {
	taskgroup.Each(c.cfg.Router.Routes().State.Changes, changesAtOnce, func(change placement.Change) {
		r := c.cfg.Replicas.Get(change.Range)
		execute := c.executeSplit
		if change.Kind == placement.Merge {
			execute = c.executeMerge
		}
		if change.Kind == placement.SetReplicas || r == nil || !r.Leads() {
			return
		}
		if err := execute(ctx, r, &change); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn().Err(err).Uint32("partition", change.Range).Msgf("the %s has not finished; retrying", change.Kind)
		}
	})
	for _, r := range c.cfg.Replicas.All() {
		c.recount(ctx, r)
	}
}

// executeSplit continues a split from its current phase.
func (c *Controller) executeSplit(ctx context.Context, r *partition.Replica, change *placement.Change) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	if child := childOf(r, change.Other); child != nil {
		return c.commitSplit(ctx, r, change, child)
	}
	s := r.Machine().State()
	var o op.Op = &op.Split{Child: change.Other, At: change.At, Epoch: s.Epoch}
	if change.Cancel || !s.Splits(change.At) {
		o = &op.Fence{Epoch: s.Epoch} // The fence voids any split proposed earlier.
	} else if err := c.checkPlanned(ctx, change); err != nil {
		return err
	} else {
		// The child's log may start only after a checkpoint, and writes stall until then. A
		// checkpoint now shortens that one. It is only an optimization, so errors are ignored.
		c.checkpointMembers(ctx, r)
	}
	results, err := r.Write(ctx, fsm.RequestBatch{o})
	if err != nil {
		return err
	}
	if child := childOf(r, change.Other); child != nil {
		c.cfg.Logger.Info().Uint32("partition", change.Range).Uint32("child", change.Other).Msg("the partition was split")
		return c.commitSplit(ctx, r, change, child)
	}
	if _, fenced := o.(*op.Fence); fenced && results[0].Done {
		return c.updateChange(ctx, change, func(s *placement.State) error { return s.Drop(change.Range, 0) })
	}
	return fmt.Errorf("partition %d is at epoch %d, not %d", change.Range, results[0].Rev, s.Epoch)
}

// errCanceled means that the cluster state no longer contains the split or merge.
var errCanceled = errors.New("the change was canceled")

// checkPlanned confirms with the meta leader that a split or merge is still planned. Otherwise a
// leader with a stale state could execute a change that another leader has just abandoned, and the
// range map would never reflect it.
//
// The caller must read the partition's epoch first. A leader that abandons a change marks it
// canceled first and then raises the epoch, so either this check or the epoch check fails.
func (c *Controller) checkPlanned(ctx context.Context, change *placement.Change) error {
	s, _, err := c.cfg.Meta.State(ctx)
	if err != nil {
		return err
	}
	if s == nil {
		return errCanceled
	}
	if now := s.Change(change.Range); !sameChange(now, change) || now.Cancel {
		return errCanceled
	}
	return nil
}

func sameChange(now, was *placement.Change) bool {
	return now != nil && now.Kind == was.Kind && now.Range == was.Range && now.Other == was.Other && now.Began == was.Began
}

// updateChange applies fn to the cluster state, unless the change has already ended.
func (c *Controller) updateChange(ctx context.Context, change *placement.Change, fn func(*placement.State) error) error {
	return c.cfg.Meta.UpdateState(ctx, func(s *placement.State) error {
		if !sameChange(s.Change(change.Range), change) {
			return meta.ErrNoChange
		}
		return fn(s)
	})
}

// childOf returns a partition's record of a split child, or nil.
func childOf(r *partition.Replica, id uint32) *fsm.Child {
	s := r.Machine().State()
	for i := range s.Children {
		if s.Children[i].ID == id {
			return &s.Children[i]
		}
	}
	return nil
}

// commitSplit records an applied split in the cluster state. It first confirms that this node still
// leads the parent. The co-located TSO fast path requires that the parent's leader knows of a split
// before the cluster state does, and a deposed leader may have applied it first. The timestamp that
// commitSplit allocates also gives those of the fast path their witnesses; see package tso.
func (c *Controller) commitSplit(ctx context.Context, r *partition.Replica, change *placement.Change, child *fsm.Child) error {
	if err := r.Group().ReadIndex(ctx); err != nil {
		return err
	}
	parent := r.ID()
	now, err := c.cfg.Router.Now(ctx, 1)
	if err != nil {
		return err
	}
	return c.updateChange(ctx, change, func(s *placement.State) error {
		if err := s.EndSplit(parent, now.Add(changeCooldown.Milliseconds())); err != nil {
			return err
		}
		// The partition's epoch is authoritative and may be ahead of the cluster state.
		s.FindRange(parent).Epoch, s.FindRange(child.ID).Epoch = child.Epoch, child.Epoch
		return nil
	})
}

// checkpointMembers tries to checkpoint the store of every member of a group.
func (c *Controller) checkpointMembers(ctx context.Context, r *partition.Replica) {
	nodestatus.CallEach(ctx, memberIDs(r), func(ctx context.Context, node string) bool {
		if node == c.cfg.NodeID {
			return c.cfg.Store.Checkpoint(nil) == nil
		}
		_, err := checkpointRPC.Call(ctx, c.cfg.Endpoint, node, rpc.Empty{})
		return err == nil
	})
}

func (c *Controller) handleCheckpoint(context.Context, rpc.Empty) (rpc.Empty, error) {
	return rpc.Empty{}, c.cfg.Store.Checkpoint(nil)
}

// recount restores the key counts of a partition whose range has changed, if this node leads it.
func (c *Controller) recount(ctx context.Context, r *partition.Replica) {
	if s := r.Machine().State(); !s.Uncounted || !r.Leads() {
		return
	}
	o, err := r.Machine().Recount()
	if err != nil {
		c.cfg.OnFatal(err)
		return
	}
	if o != nil {
		ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
		defer cancel()
		_, _ = r.Write(ctx, fsm.RequestBatch{o}) // If this fails, the next round counts again.
	}
}
