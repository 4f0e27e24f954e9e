package operator

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// outcomePoll is how often a request checks whether its split or merge has finished.
const outcomePoll = 5 * time.Millisecond

// Split moves a partition's range from position at onward to a new partition. If at is nil, it
// splits at the middle slot, or at the middle key of a range within one slot. It returns the new
// partition's ID once the cluster state shows it. After router.ErrUncertain the split may still
// complete. After any other error nothing was changed.
func (s *Service) Split(ctx context.Context, id uint32, at *op.Position) (child uint32, err error) {
	version, err := s.begin(ctx, placement.Split, func(o *Overview, decision *placement.Decision) error {
		r := o.State.FindRange(id)
		switch leader, _ := o.Leader(id); {
		case id == fsm.Meta:
			return refused("the meta group cannot be split")
		case r == nil:
			return errNoPartition
		case leader == "":
			return errLeaderless(id)
		}
		where, err := s.splitPoint(ctx, r, at)
		if err != nil {
			return err
		}
		if !r.SplitsAt(where) {
			return refused("the split point is not inside partition %d; PARTITION INFO %d shows its range", id, id)
		}
		child = o.State.NextID
		decision.Range, decision.At = id, where
		return nil
	})
	if err != nil {
		return 0, err
	}
	state, err := s.awaitEnd(ctx, version, placement.Split, id, child)
	if err == nil && state.FindRange(child) == nil {
		err = fmt.Errorf("%w: the split was abandoned", router.ErrTryAgain)
	}
	return child, err
}

// awaitEnd returns the local cluster state once it shows the outcome of the split or merge that was
// planned at version.
func (s *Service) awaitEnd(ctx context.Context, version uint64, kind placement.DecisionKind, id, other uint32) (*placement.State, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	for {
		routes := s.cfg.Router.Routes()
		c := routes.State.Change(id)
		pending := c != nil && c.Kind == kind && c.Other == other
		if routes.LearnedUntil == 0 && routes.Version >= version && !pending {
			return routes.State, nil
		}
		if !clock.Pause(ctx, outcomePoll) {
			return nil, fmt.Errorf("%w: the %s is still in progress; see PARTITION INFO", router.ErrUncertain, kind)
		}
	}
}

func (s *Service) splitPoint(ctx context.Context, r *placement.Range, at *op.Position) (op.Position, error) {
	if at != nil {
		return *at, nil
	}
	end := int(r.To.Slot)
	if fsm.IsEnd(r.To) {
		end = op.Slots
	}
	if first := int(r.From.Slot) + 1; first < end || first == end && len(r.To.Name) > 0 {
		return op.Position{Slot: uint16((first + end) / 2)}, nil
	}
	return s.middleKey(ctx, r)
}

// middleKeysMax limits the keys that middleKey reads. A range with more is split below its middle.
const middleKeysMax = 1 << 16

// middleKey returns the median key of a range within one slot.
func (s *Service) middleKey(ctx context.Context, r *placement.Range) (op.Position, error) {
	var keys [][]byte
	for db := range op.DB(op.Databases) {
		for from := &r.From; from != nil && len(keys) < middleKeysMax; {
			out := s.cfg.Router.Do(ctx, []op.Op{&op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), From: *from, To: r.To, Limit: 1024}})[0]
			if out.Err != nil {
				return op.Position{}, out.Err
			}
			for i := range out.Items {
				keys = append(keys, out.Items[i].Key)
			}
			from = out.Next
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	if len(keys) < 2 {
		return op.Position{}, refused("partition %d has fewer than two keys; give the split point with AT", r.ID)
	}
	return op.Position{Slot: r.From.Slot, Name: keys[len(keys)/2]}, nil
}

// Merge merges two adjacent partitions, given in either order, into the left one. It returns the
// left partition's ID once the cluster state shows the merge. After router.ErrUncertain the merge
// may still complete. After any other error the partitions stay separate.
func (s *Service) Merge(ctx context.Context, id, other uint32) (left uint32, err error) {
	var right uint32
	version, err := s.begin(ctx, placement.Merge, func(o *Overview, decision *placement.Decision) error {
		l, r, err := neighbors(o.State, id, other)
		if err != nil {
			return err
		}
		left, right = l.ID, r.ID
		decision.Range, decision.Other = left, right
		return o.checkMerge(l, r)
	})
	if err != nil {
		return 0, err
	}
	state, err := s.awaitEnd(ctx, version, placement.Merge, left, right)
	if err == nil && state.FindRange(right) != nil {
		err = fmt.Errorf("%w: the merge was abandoned; see the log of the leader of partition %d", router.ErrTryAgain, left)
	}
	return left, err
}

// neighbors returns two adjacent partitions in key order.
func neighbors(s *placement.State, id, other uint32) (left, right *placement.Range, err error) {
	left, right = s.FindRange(id), s.FindRange(other)
	switch {
	case id == fsm.Meta || other == fsm.Meta:
		return nil, nil, refused("the meta group cannot be merged")
	case left == nil || right == nil:
		return nil, nil, errNoPartition
	case fsm.Compare(left.From, right.From) > 0:
		left, right = right, left
	}
	if fsm.IsEnd(left.To) || left.ID == right.ID || fsm.Compare(left.To, right.From) != 0 {
		return nil, nil, refused("partitions %d and %d are not adjacent; PARTITION LIST shows their order", id, other)
	}
	return left, right, nil
}

// checkMerge returns the reason why two neighbors cannot be merged, or nil.
func (o *Overview) checkMerge(left, right *placement.Range) error {
	onlyLeft, onlyRight := o.DisplayName(left.ReplicaNotIn(right)), o.DisplayName(right.ReplicaNotIn(left))
	if onlyLeft != "" {
		return refused("the replicas are not on the same nodes: only partition %d has one on %s; run PARTITION MOVE %d FROM %s TO %s first",
			left.ID, onlyLeft, right.ID, onlyRight, onlyLeft)
	}
	if !slices.Equal(left.Replicas, right.Replicas) {
		return refused("the replicas are not on the same nodes: only partition %d has one on %s", right.ID, onlyRight)
	}
	for _, id := range left.Replicas {
		if !o.Live(id) {
			return refused("node %s is unreachable, and a merge needs every replica", o.DisplayName(id))
		}
	}
	for _, r := range []*placement.Range{left, right} {
		leader, report := o.Leader(r.ID)
		if leader == "" {
			return errLeaderless(r.ID)
		}
		moving := slices.ContainsFunc(report.Members, func(m placement.Member) bool { return !m.Voter || !slices.Contains(r.Replicas, m.ID) })
		if moving || len(report.Members) != len(r.Replicas) {
			return errMoving(r.ID)
		}
	}
	return nil
}
