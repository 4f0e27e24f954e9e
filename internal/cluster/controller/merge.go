package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// The leader of the left partition executes a merge. It freezes the right partition, waits until
// the freeze is durable in every member's store, and proposes the merge in the left log. To abandon
// the merge, it fences the left log and then unfreezes the right partition. Only the left log
// decides the outcome.

const (
	// freezeMax is how long the right partition stays frozen before the merge is abandoned.
	freezeMax = 2 * time.Second
	// failedMergeCooldown is how long the planner leaves both partitions alone after a failed
	// merge.
	failedMergeCooldown = 5 * time.Minute
)

// executeMerge continues a merge from its current phase. Abandoning it has its own timeout, because
// the attempt may have used up the first.
func (c *Controller) executeMerge(parent context.Context, r *partition.Replica, change *placement.Change) error {
	ctx, cancel := context.WithTimeout(parent, c.cfg.RequestTimeout)
	defer cancel()
	if a := subsumedBy(r, change.Other); a != nil {
		return c.commitMerge(ctx, change, a)
	}
	cause := errCanceled
	if !change.Cancel {
		cause = c.merge(ctx, r, change)
		if cause == nil {
			r.ProposeEmpty() // Followers serve neither range until they learn of the commit.
			c.cfg.Logger.Info().Uint32("partition", change.Range).Uint32("subsumed", change.Other).Msg("two partitions were merged")
			return c.commitMerge(ctx, change, subsumedBy(r, change.Other))
		}
		if errors.Is(cause, errCanceled) {
			return nil // The local cluster state is stale.
		}
	}
	ctx, cancel = context.WithTimeout(parent, c.cfg.RequestTimeout)
	defer cancel()
	return c.abandonMerge(ctx, r, change, cause)
}

// merge runs one attempt to merge the right neighbor into r.
func (c *Controller) merge(ctx context.Context, r *partition.Replica, change *placement.Change) error {
	right, s := change.Other, r.Machine().State()
	req := mergeRequest{Right: right, Left: r.ID(), Epoch: s.Epoch, From: s.To, Index: s.RangeIndex}
	members := memberIDs(r)
	if err := c.prepareMerge(ctx, members, &req); err != nil {
		return err
	}
	if err := c.checkPlanned(ctx, change); err != nil { // Both epochs have been read.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, freezeMax)
	defer cancel()
	frozen, err := c.callRight(ctx, actFreeze, &req)
	if err != nil {
		return fmt.Errorf("cannot freeze partition %d: %w", right, err)
	}
	slices.Sort(frozen.Members)
	if !slices.Equal(frozen.Members, members) {
		return fmt.Errorf("partition %d has its replicas on %v, and partition %d on %v", right, frozen.Members, r.ID(), members)
	}
	if err := c.callMembers(ctx, members, actConfirm, &req); err != nil {
		return fmt.Errorf("not all members confirmed the freeze of partition %d: %w", right, err)
	}
	o := &op.Merge{Right: right, Epoch: s.Epoch}
	for _, id := range members {
		o.Members = append(o.Members, []byte(id))
	}
	results, err := r.Write(ctx, fsm.RequestBatch{o})
	if err == nil && !results[0].Done {
		err = fmt.Errorf("partition %d is at epoch %d, not %d, has other members, or is deleting flushed keys", r.ID(), results[0].Rev, s.Epoch)
	}
	return err
}

// memberIDs returns the sorted members of a group.
func memberIDs(r *partition.Replica) (ids []string) {
	for _, p := range r.Group().Status().Peers {
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return ids
}

// prepareMerge does the work that can precede the freeze. Every member checkpoints its store, which
// shortens the later checkpoint and detects a member that does not support merges. prepareMerge
// also reads the right partition's epoch.
func (c *Controller) prepareMerge(ctx context.Context, members []string, req *mergeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, nodestatus.PollTimeout)
	defer cancel()
	if err := c.callMembers(ctx, members, actPrepare, req); err != nil {
		return fmt.Errorf("not all members could prepare the merge: %w", err)
	}
	resp, err := c.callRight(ctx, actEpoch, req)
	req.At = resp.Epoch
	return err
}

// callMembers sends a merge request to all members concurrently.
func (c *Controller) callMembers(ctx context.Context, members []string, act mergeAction, req *mergeRequest) error {
	errs := taskgroup.Map(members, func(node string) error {
		if _, err := c.callMember(ctx, node, act, req); err != nil {
			return fmt.Errorf("%s: %w", node, err)
		}
		return nil
	})
	return errors.Join(errs...)
}

// subsumedBy returns a partition's record of a recent merge with partition id, or nil.
func subsumedBy(r *partition.Replica, id uint32) *fsm.Subsumed {
	s := r.Machine().State()
	for i := range s.Subsumed {
		if s.Subsumed[i].ID == id {
			return &s.Subsumed[i]
		}
	}
	return nil
}

// abandonMerge fences the left log unless the merge is already in it, unfreezes the right
// partition, and updates the cluster state.
//
// It cancels the change in the cluster state before it fences. Another leader that continues the
// merge has therefore either read an epoch that the fence voids, or sees the cancellation.
func (c *Controller) abandonMerge(ctx context.Context, r *partition.Replica, change *placement.Change, cause error) error {
	err := c.updateChange(ctx, change, func(s *placement.State) error {
		now := s.Change(change.Range)
		if now.Cancel {
			return meta.ErrNoChange
		}
		now.Cancel = true
		return nil
	})
	if err != nil {
		return errors.Join(cause, err)
	}
	if _, err := r.Write(ctx, fsm.RequestBatch{&op.Fence{Epoch: r.Machine().State().Epoch}}); err != nil {
		return errors.Join(cause, err)
	}
	if a := subsumedBy(r, change.Other); a != nil {
		return c.commitMerge(ctx, change, a)
	}
	epoch := r.Machine().State().Epoch
	unfrozen, err := c.callRight(ctx, actUnfreeze, &mergeRequest{Right: change.Other, Left: r.ID(), Epoch: epoch - 1})
	if err != nil {
		return fmt.Errorf("partition %d may still be frozen: %w; the merge failed with: %w", change.Other, err, cause)
	}
	now, err := c.cfg.Router.Now(ctx, 1)
	if err != nil {
		return errors.Join(cause, err)
	}
	c.cfg.Logger.Warn().Err(cause).Uint32("partition", change.Range).Uint32("other", change.Other).Msg("abandoned a merge")
	return c.updateChange(ctx, change, func(s *placement.State) error {
		left, right := s.FindRange(change.Range), s.FindRange(change.Other)
		left.Epoch, right.Epoch = max(left.Epoch, epoch), max(right.Epoch, unfrozen.Epoch)
		return s.Drop(change.Range, now.Add(failedMergeCooldown.Milliseconds()))
	})
}

// commitMerge records an applied merge in the cluster state.
func (c *Controller) commitMerge(ctx context.Context, change *placement.Change, a *fsm.Subsumed) error {
	now, err := c.cfg.Router.Now(ctx, 1)
	if err != nil {
		return err
	}
	return c.updateChange(ctx, change, func(s *placement.State) error {
		if err := s.EndMerge(change.Range, now.Add(changeCooldown.Milliseconds())); err != nil {
			return err
		}
		s.FindRange(change.Range).Epoch = a.Epoch // The partition's epoch is authoritative.
		return nil
	})
}

// callRight sends a merge request to the right partition's leader, and retries until ctx is done.
func (c *Controller) callRight(ctx context.Context, act mergeAction, req *mergeRequest) (resp mergeResponse, err error) {
	for {
		if node := c.cfg.Router.KnownLeader(req.Right); node != "" {
			if resp, err = c.callMember(ctx, node, act, req); err == nil {
				return resp, nil
			}
		}
		if !clock.Pause(ctx, 10*time.Millisecond) {
			return resp, errors.Join(fmt.Errorf("%w: the leader of partition %d", partition.ErrNotLeader, req.Right), err)
		}
	}
}

// callMember sends a merge request to a member, which may be this node.
func (c *Controller) callMember(ctx context.Context, node string, act mergeAction, req *mergeRequest) (mergeResponse, error) {
	call := *req
	call.Act = act
	if node == c.cfg.NodeID {
		return c.handleMerge(ctx, call)
	}
	return mergeRPC.Call(ctx, c.cfg.Endpoint, node, call)
}

// handleMerge runs one phase of a merge for the left partition's leader.
func (c *Controller) handleMerge(ctx context.Context, req mergeRequest) (resp mergeResponse, err error) {
	r := c.cfg.Replicas.Get(req.Right)
	if r == nil {
		return resp, rpc.Refuse(partition.ErrNotLeader)
	}
	switch req.Act {
	case actEpoch:
		if !r.Leads() {
			err = rpc.Refuse(partition.ErrNotLeader)
		}
	case actPrepare:
		err = c.cfg.Store.Checkpoint(nil)
	case actFreeze:
		resp.Members, err = r.Freeze(ctx, &op.Freeze{By: req.Left, Left: req.Epoch, From: req.From, Epoch: req.At})
		if err == nil {
			r.ProposeEmpty() // Followers learn of the commit at once.
		}
	case actUnfreeze:
		err = r.Unfreeze(ctx, req.Left, req.Epoch)
	case actConfirm:
		err = c.confirmFreeze(ctx, r, &req)
	default:
		err = rpc.ErrBadRequest
	}
	if err != nil {
		return mergeResponse{}, err
	}
	resp.Epoch = r.Machine().State().Epoch
	return resp, nil
}

// confirmFreeze waits until the local right replica is frozen for this attempt, and checkpoints the
// store, so that any replay of the left log finds it frozen.
//
// It also waits until the local left replica has applied its last range change. That replica is
// then never more than one merge behind, and a snapshot of the left partition names that merge.
func (c *Controller) confirmFreeze(ctx context.Context, r *partition.Replica, req *mergeRequest) error {
	for {
		left := c.cfg.Replicas.Get(req.Left)
		frozen := r.Machine().FrozenFor()
		if frozen.By == req.Left && frozen.Epoch == req.Epoch && left != nil && left.Machine().Initialized() && left.Machine().Applied() >= req.Index {
			return c.cfg.Store.Checkpoint(nil)
		}
		if !clock.Pause(ctx, time.Millisecond) {
			return fmt.Errorf("%w: partition %d is frozen for %+v", partition.ErrNotLeader, req.Right, frozen)
		}
	}
}
