package node

import (
	"context"
	"fmt"
	"slices"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/state/fsm"
)

// Merge merges two adjacent partitions, given in either order, into the left one. It returns the
// left partition's ID once the cluster state shows the merge. After router.ErrUncertain the merge
// may still complete. After any other error the partitions stay separate.
func (n *Node) Merge(ctx context.Context, id, other uint32) (left uint32, err error) {
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	var right uint32
	version, err := n.editVersion(ctx, func(o *Overview) (*placement.State, error) {
		l, r, err := neighbours(o.State, id, other)
		if err != nil {
			return nil, err
		}
		if err := o.mergeable(l, r); err != nil {
			return nil, err
		}
		left, right = l.ID, r.ID
		next, err := placement.Apply(o.State, []placement.Step{{Kind: placement.Merge, Range: left, Other: right, Why: "an operator"}}, now)
		return next, refusal(err)
	})
	if err != nil {
		return 0, err
	}
	return left, n.awaitMerge(ctx, version, left, right)
}

// neighbors returns two adjacent partitions in key order.
func neighbours(s *placement.State, id, other uint32) (left, right *placement.Range, err error) {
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
func (o *Overview) mergeable(left, right *placement.Range) error {
	for _, id := range left.Replicas {
		if !slices.Contains(right.Replicas, id) {
			return refused("the replicas are not on the same nodes: only partition %d has one on %s; run PARTITION MOVE %d FROM %s TO %s first",
				left.ID, o.Called(id), right.ID, o.Called(missing(right.Replicas, left.Replicas)), o.Called(id))
		}
	}
	if !slices.Equal(left.Replicas, right.Replicas) {
		return refused("the replicas are not on the same nodes: only partition %d has one on %s",
			right.ID, o.Called(missing(right.Replicas, left.Replicas)))
	}
	for _, id := range left.Replicas {
		if !o.Live(id) {
			return refused("node %s is unreachable, and a merge needs every replica", o.Called(id))
		}
	}
	for _, r := range []*placement.Range{left, right} {
		leader, said := o.Leader(r.ID)
		if leader == "" {
			return errLeaderless(r.ID)
		}
		moving := slices.ContainsFunc(said.Members, func(m placement.Member) bool { return !m.Voter || !slices.Contains(r.Replicas, m.ID) })
		if moving || len(said.Members) != len(r.Replicas) {
			return errMoving(r.ID)
		}
	}
	return nil
}

// missing returns an element of some that is not in others, or "".
func missing(some, others []string) string {
	for _, id := range some {
		if !slices.Contains(others, id) {
			return id
		}
	}
	return ""
}

// awaitMerge waits until the local cluster state shows the outcome of the merge planned at version.
func (n *Node) awaitMerge(ctx context.Context, version uint64, left, right uint32) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.RequestTimeout)
	defer cancel()
	for {
		routes := n.router.Routes()
		switch known := routes.LearnedUntil == 0 && routes.Version >= version; {
		case known && routes.ByID[right] == nil:
			return nil
		case known && !merging(routes.State.Change(left), right):
			return fmt.Errorf("%w: the merge was abandoned; see the log of the leader of partition %d", router.ErrTryAgain, left)
		}
		if !clock.Pause(ctx, splitPoll) {
			return fmt.Errorf("%w: the merge is still in progress; see PARTITION INFO", router.ErrUncertain)
		}
	}
}

func merging(c *placement.Change, right uint32) bool {
	return c != nil && c.Kind == placement.Merge && c.Other == right
}
