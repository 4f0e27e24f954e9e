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

// A merge is carried out by the leader of the left one: it has the right one frozen, waits until the store of every member has that for
// good, and takes it over in its own log; or it fences itself off from that, and has the right one unfrozen. Only its own log decides.
// It keeps nothing: its state and that of the right one say where a merge is, so another leader goes on from there.

const (
	// freezeMax is for how long the right one is kept frozen until all members have it so. Then the merge is given up.
	freezeMax = 2 * time.Second
	// mergeRests is for how long neither of two partitions is changed by the planner that could not be merged.
	mergeRests = 5 * time.Minute
)

// mergeStep carries a merge on from where it is.
func (n *Node) mergeStep(ctx context.Context, r *partition.Replica, c *placement.Change) error {
	if a := absorbedBy(r, c.Other); a != nil {
		return n.reportMerge(ctx, c, a)
	}
	why := errors.New("it is no longer wanted")
	if !c.Cancel {
		if why = n.merge(ctx, r, c); why == nil {
			r.Nudge() // until the others know that it is committed, they answer for neither
			n.cfg.Logger.Info().Uint32("partition", c.Range).Uint32("absorbed", c.Other).Msg("two partitions were merged")
			return n.reportMerge(ctx, c, absorbedBy(r, c.Other))
		}
		if errors.Is(why, errUnwanted) {
			return nil // what this node knows of the state is old
		}
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	return n.giveUpMerge(ctx, r, c, why)
}

// merge has a partition take over its right neighbour.
func (n *Node) merge(ctx context.Context, r *partition.Replica, c *placement.Change) error {
	right, s := c.Other, r.Machine().State()
	about := mergeCall{Right: right, Left: r.ID(), Epoch: s.Epoch, From: s.To, Index: s.Ranged}
	members := n.peersOf(r)
	if err := n.prepareMerge(ctx, members, &about); err != nil {
		return err
	}
	if err := n.stillWanted(ctx, c); err != nil { // after the epochs of both were read
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, freezeMax)
	defer cancel()
	frozen, err := n.askRight(ctx, actFreeze, &about)
	if err != nil {
		return fmt.Errorf("partition %d was not frozen: %w", right, err)
	}
	slices.Sort(frozen.Members)
	if !slices.Equal(frozen.Members, members) {
		return fmt.Errorf("partition %d has its replicas on %v, and partition %d on %v", right, frozen.Members, r.ID(), members)
	}
	if err := n.askMembers(ctx, members, actConfirm, &about); err != nil {
		return fmt.Errorf("not all members have frozen partition %d: %w", right, err)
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

// peersOf are the members of a group, in order.
func (n *Node) peersOf(r *partition.Replica) (ids []string) {
	for _, p := range r.Group().Status().Peers {
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return ids
}

// prepareMerge does what can be done before anything stops: all members make their stores durable, so that there is little left to do
// later, and one of a version that knows nothing of merges says so. And it reads the epoch of the right one.
func (n *Node) prepareMerge(ctx context.Context, members []string, about *mergeCall) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	if err := n.askMembers(ctx, members, actPrepare, about); err != nil {
		return fmt.Errorf("not all members take part: %w", err)
	}
	said, err := n.askRight(ctx, actLook, about)
	about.At = said.Epoch
	return err
}

// askMembers asks all members at the same time.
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

// absorbedBy is what a partition knows of having taken over another one; nil when it has not, lately.
func absorbedBy(r *partition.Replica, id uint32) *fsm.Absorbed {
	s := r.Machine().State()
	for i := range s.Absorbed {
		if s.Absorbed[i].ID == id {
			return &s.Absorbed[i]
		}
	}
	return nil
}

// giveUpMerge decides in the left one's log that the merge does not happen, if it has not happened by then, has the right one go on, and
// the cluster's state follow.
//
// First the state says that it is no longer wanted, then the log is fenced. So another leader that goes on with it either began before the
// fence, with an epoch that is no more then, or finds that it is not wanted.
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
		return fmt.Errorf("partition %d may be frozen still: %w, after %w", c.Other, err, why)
	}
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return errors.Join(why, err)
	}
	n.cfg.Logger.Warn().Err(why).Uint32("partition", c.Range).Uint32("other", c.Other).Msg("the merge was given up")
	return n.editState(ctx, func(s *placement.State) error {
		if !sameChange(s.Change(c.Range), c) {
			return errNoChange
		}
		left, right := s.FindRange(c.Range), s.FindRange(c.Other)
		left.Epoch, right.Epoch = max(left.Epoch, epoch), max(right.Epoch, goesOn.Epoch)
		return s.Drop(c.Range, now.Add(mergeRests.Milliseconds()))
	})
}

// reportMerge has the cluster's state follow a merge that happened.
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
		s.FindRange(c.Range).Epoch = a.Epoch // the partitions' own count of epochs is what counts
		return nil
	})
}
