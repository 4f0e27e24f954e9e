package node

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// outcomePoll is how often a request checks whether its split or merge has finished.
const splitPoll = 5 * time.Millisecond

// Split moves a partition's range from position at onward to a new partition. If at is nil, it
// splits at the middle slot, or at the middle key of a range within one slot. It returns the new
// partition's ID once the cluster state shows it. After router.ErrUncertain the split may still
// complete. After any other error nothing was changed.
func (n *Node) Split(ctx context.Context, id uint32, at *op.Position) (child uint32, err error) {
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	err = n.edit(ctx, func(o *Overview) (*placement.State, error) {
		r := o.State.FindRange(id)
		switch leader, _ := o.Leader(id); {
		case id == fsm.Meta:
			return nil, refused("the meta group cannot be split")
		case r == nil:
			return nil, errNoPartition
		case leader == "":
			return nil, errLeaderless(id)
		}
		where, err := n.splitPoint(ctx, r, at)
		if err != nil {
			return nil, err
		}
		if fsm.Compare(where, r.From) <= 0 || !fsm.IsEnd(r.To) && fsm.Compare(where, r.To) >= 0 {
			return nil, refused("the split point is not inside partition %d; PARTITION INFO %d shows its range", id, id)
		}
		child = o.State.NextID
		next, err := placement.Apply(o.State, []placement.Step{{Kind: placement.Split, Range: id, At: where, Why: "an operator"}}, now)
		return next, refusal(err)
	})
	if err != nil {
		return 0, err
	}
	return child, n.awaitSplit(ctx, id, child)
}

// awaitSplit waits until the local cluster state shows the outcome of a split.
func (n *Node) awaitSplit(ctx context.Context, id, child uint32) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.RequestTimeout)
	defer cancel()
	for {
		routes := n.router.Routes()
		switch c := routes.State.Change(id); {
		case routes.LearnedUntil == 0 && routes.ByID[child] != nil:
			return nil
		case routes.LearnedUntil == 0 && routes.State.NextID > child && (c == nil || c.Other != child):
			return fmt.Errorf("%w: the split was abandoned", router.ErrTryAgain)
		}
		if !clock.Pause(ctx, splitPoll) {
			return fmt.Errorf("%w: the split is still in progress; see PARTITION INFO", router.ErrUncertain)
		}
	}
}

func (n *Node) splitPoint(ctx context.Context, r *placement.Range, at *op.Position) (op.Position, error) {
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
	return n.middleName(ctx, r)
}

// middleKeysMax limits the keys that middleKey reads. A range with more is split below its middle.
const middleNames = 1 << 16

// middleKey returns the median key of a range within one slot.
func (n *Node) middleName(ctx context.Context, r *placement.Range) (op.Position, error) {
	var names [][]byte
	for from := &r.From; from != nil && len(names) < middleNames; {
		out := n.router.Do(ctx, []op.Op{&op.Scan{Space: op.SpaceKey, From: *from, To: r.To, Limit: 1024}})[0]
		if out.Err != nil {
			return op.Position{}, out.Err
		}
		for i := range out.Items {
			names = append(names, out.Items[i].Key)
		}
		from = out.Next
	}
	if len(names) < 2 {
		return op.Position{}, refused("partition %d has fewer than two keys; give the split point with AT", r.ID)
	}
	return op.Position{Slot: r.From.Slot, Name: names[len(names)/2]}, nil
}
