package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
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
	mergeRests = 5 * time.Minute
)

// executeMerge continues a merge from its current stage. Abandoning it has its own timeout, because
// the attempt may have used up the first.
func (n *Node) mergeStep(ctx context.Context, r *partition.Replica, c *placement.Change) error {
	if a := absorbedBy(r, c.Other); a != nil {
		return n.reportMerge(ctx, c, a)
	}
	why := errUnwanted
	if !c.Cancel {
		if why = n.merge(ctx, r, c); why == nil {
			r.Nudge() // Followers serve neither range until they learn of the commit.
			n.cfg.Logger.Info().Uint32("partition", c.Range).Uint32("subsumed", c.Other).Msg("two partitions were merged")
			return n.reportMerge(ctx, c, absorbedBy(r, c.Other))
		}
		if errors.Is(why, errUnwanted) {
			return nil // The local cluster state is stale.
		}
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	return n.giveUpMerge(ctx, r, c, why)
}

// merge runs one attempt to merge the right neighbor into r.
func (n *Node) merge(ctx context.Context, r *partition.Replica, c *placement.Change) error {
	right, s := c.Other, r.Machine().State()
	about := mergeCall{Right: right, Left: r.ID(), Epoch: s.Epoch, From: s.To, Index: s.Ranged}
	members := n.peersOf(r)
	if err := n.prepareMerge(ctx, members, &about); err != nil {
		return err
	}
	if err := n.stillWanted(ctx, c); err != nil { // Both epochs have been read.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, freezeMax)
	defer cancel()
	frozen, err := n.askRight(ctx, actFreeze, &about)
	if err != nil {
		return fmt.Errorf("cannot freeze partition %d: %w", right, err)
	}
	slices.Sort(frozen.Members)
	if !slices.Equal(frozen.Members, members) {
		return fmt.Errorf("partition %d has its replicas on %v, and partition %d on %v", right, frozen.Members, r.ID(), members)
	}
	if err := n.askMembers(ctx, members, actConfirm, &about); err != nil {
		return fmt.Errorf("not all members confirmed the freeze of partition %d: %w", right, err)
	}
	o := &op.Merge{Right: right, Epoch: s.Epoch}
	for _, id := range members {
		o.Members = append(o.Members, []byte(id))
	}
	results, err := r.Write(ctx, fsm.Unit{o})
	if err == nil && !results[0].Done {
		err = fmt.Errorf("partition %d is at epoch %d, not %d, or has other members", r.ID(), results[0].Rev, s.Epoch)
	}
	return err
}

// memberIDs returns the sorted members of a group.
func (n *Node) peersOf(r *partition.Replica) (ids []string) {
	for _, p := range r.Group().Status().Peers {
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return ids
}

// prepareMerge does the work that can precede the freeze. Every member checkpoints its store, which
// shortens the later checkpoint and detects a member that does not support merges. prepareMerge
// also reads the right partition's epoch.
func (n *Node) prepareMerge(ctx context.Context, members []string, about *mergeCall) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if err := n.askMembers(ctx, members, actPrepare, about); err != nil {
		return fmt.Errorf("not all members could prepare the merge: %w", err)
	}
	said, err := n.askRight(ctx, actLook, about)
	about.At = said.Epoch
	return err
}

// callMembers sends a merge request to all members concurrently.
func (n *Node) askMembers(ctx context.Context, members []string, act mergeAct, about *mergeCall) error {
	errs := make([]error, len(members))
	var asking sync.WaitGroup
	for i, node := range members {
		asking.Go(func() {
			if _, err := n.askMember(ctx, node, act, about); err != nil {
				errs[i] = fmt.Errorf("%s: %w", node, err)
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

// subsumedBy returns a partition's record of a recent merge with partition id, or nil.
func absorbedBy(r *partition.Replica, id uint32) *fsm.Absorbed {
	s := r.Machine().State()
	for i := range s.Absorbed {
		if s.Absorbed[i].ID == id {
			return &s.Absorbed[i]
		}
	}
	return nil
}

// abandonMerge fences the left log unless the merge is already in it, unfreezes the right
// partition, and updates the cluster state.
//
// It cancels the change in the cluster state before it fences. Another leader that continues the
// merge has therefore either read an epoch that the fence voids, or sees the cancellation.
func (n *Node) giveUpMerge(ctx context.Context, r *partition.Replica, c *placement.Change, why error) error {
	err := n.editState(ctx, func(s *placement.State) error {
		now := s.Change(c.Range)
		if !sameChange(now, c) || now.Cancel {
			return errNoChange
		}
		now.Cancel = true
		return nil
	})
	if err != nil {
		return errors.Join(why, err)
	}
	if _, err := r.Write(ctx, fsm.Unit{&op.Fence{Epoch: r.Machine().State().Epoch}}); err != nil {
		return errors.Join(why, err)
	}
	if a := absorbedBy(r, c.Other); a != nil {
		return n.reportMerge(ctx, c, a)
	}
	epoch := r.Machine().State().Epoch
	goesOn, err := n.askRight(ctx, actUnfreeze, &mergeCall{Right: c.Other, Left: r.ID(), Epoch: epoch - 1})
	if err != nil {
		return fmt.Errorf("partition %d may still be frozen: %w; the merge failed with: %w", c.Other, err, why)
	}
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return errors.Join(why, err)
	}
	n.cfg.Logger.Warn().Err(why).Uint32("partition", c.Range).Uint32("other", c.Other).Msg("abandoned a merge")
	return n.editState(ctx, func(s *placement.State) error {
		if !sameChange(s.Change(c.Range), c) {
			return errNoChange
		}
		left, right := s.FindRange(c.Range), s.FindRange(c.Other)
		left.Epoch, right.Epoch = max(left.Epoch, epoch), max(right.Epoch, goesOn.Epoch)
		return s.Drop(c.Range, now.Add(mergeRests.Milliseconds()))
	})
}

// commitMerge records an applied merge in the cluster state.
func (n *Node) reportMerge(ctx context.Context, c *placement.Change, a *fsm.Absorbed) error {
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return err
	}
	return n.editState(ctx, func(s *placement.State) error {
		if !sameChange(s.Change(c.Range), c) {
			return errNoChange
		}
		if err := s.EndMerge(c.Range, now.Add(splitRests.Milliseconds())); err != nil {
			return err
		}
		s.FindRange(c.Range).Epoch = a.Epoch // The partition's epoch is authoritative.
		return nil
	})
}
