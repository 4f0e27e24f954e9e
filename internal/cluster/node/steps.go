package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// The cluster's state says which partitions are to be split or merged. The leader of each carries that out in its log, and then has the
// state follow. It keeps nothing: where a split is, the partition's own state says, so another leader goes on from there.

// stepsAtOnce bounds how many steps this node carries out at a time.
const stepsAtOnce = 8

// splitRests is for how long neither half of a split is changed by the planner.
const splitRests = time.Minute

// step carries out the steps of partitions that this node leads, until the node stops.
func (n *Node) step() {
	tick := time.NewTicker(lookInterval)
	defer tick.Stop()
	for {
		n.stepOnce()
		select {
		case <-n.stepping:
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
	}
}

func (n *Node) stepOnce() {
	var running sync.WaitGroup
	places := make(chan struct{}, stepsAtOnce)
	for _, c := range n.router.routes.Load().state.Changes {
		r := n.Replica(c.Range)
		carryOut := n.splitStep
		if c.Kind == placement.Merge {
			carryOut = n.mergeStep
		}
		if c.Kind == placement.SetReplicas || r == nil || !r.Leads() {
			continue
		}
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
			defer cancel()
			if err := carryOut(ctx, r, &c); err != nil && n.ctx.Err() == nil {
				n.cfg.Logger.Warn().Err(err).Uint32("partition", c.Range).Msgf("the %s did not come to its end yet", c.Kind)
			}
		})
	}
	running.Wait()
	for _, r := range n.Replicas() {
		n.recount(r)
	}
}

// splitStep carries a split on from where it is.
func (n *Node) splitStep(ctx context.Context, r *partition.Replica, c *placement.Change) error {
	if child := childOf(r, c.Other); child != nil {
		return n.reportSplit(ctx, r, child)
	}
	s := r.Machine().State()
	var o op.Op = &op.Split{Child: c.Other, At: c.At, Epoch: s.Epoch}
	if c.Cancel || !s.Splits(c.At) {
		o = &op.Fence{Epoch: s.Epoch} // after it, nothing that was proposed before can happen
	} else if err := n.stillWanted(ctx, c); err != nil {
		return err
	} else {
		// What is left to do when the child's log begins, which it may only behind a state that a power cut does not take away, is little
		// then. It is of no matter whether it succeeds.
		_ = n.prepareStores(ctx, r)
	}
	results, err := r.Write(ctx, fsm.Unit{o})
	if err != nil {
		return err
	}
	if child := childOf(r, c.Other); child != nil {
		n.cfg.Logger.Info().Uint32("partition", c.Range).Uint32("child", c.Other).Msg("the partition was split")
		return n.reportSplit(ctx, r, child)
	}
	if _, fenced := o.(*op.Fence); fenced && results[0].Done {
		return n.editState(ctx, func(s *placement.State) error {
			if was := s.Change(c.Range); was == nil || was.Other != c.Other {
				return errNoChange
			}
			return s.Drop(c.Range, 0)
		})
	}
	return fmt.Errorf("partition %d is at epoch %d, not %d", c.Range, results[0].Rev, s.Epoch)
}

// errUnwanted: the cluster's state does not say any more that a split or a merge is to happen.
var errUnwanted = errors.New("cluster: it is no longer wanted")

// stillWanted makes sure that the state, as it is now, wants a split or a merge. A leader that goes by an older state might carry out
// what another one has just given up, and nobody would tell the range map. It is asked after the partition's epoch was read: who gives it
// up has the state say so first, and then raises the epoch.
func (n *Node) stillWanted(ctx context.Context, c *placement.Change) error {
	doc, found, err := n.documents.Get(ctx, stateKey)
	if err != nil {
		return err
	}
	if !found {
		return errUnwanted
	}
	s, err := n.decodeState(doc)
	if err != nil {
		return err
	}
	if now := s.Change(c.Range); !sameChange(now, c) || now.Cancel {
		return errUnwanted
	}
	return nil
}

// sameChange tells whether a change of now is the one that it was.
func sameChange(now, was *placement.Change) bool {
	return now != nil && now.Kind == was.Kind && now.Range == was.Range && now.Other == was.Other && now.Began == was.Began
}

// childOf is what a partition knows of a child; nil when it has none of that id.
func childOf(r *partition.Replica, id uint32) *fsm.Child {
	s := r.Machine().State()
	for i := range s.Children {
		if s.Children[i].ID == id {
			return &s.Children[i]
		}
	}
	return nil
}

// reportSplit has the cluster's state follow a split that happened. Only who leads the parent for sure does: another one may have applied the split
// before the leader has, and the clock relies on it that this one knows (resident.go).
func (n *Node) reportSplit(ctx context.Context, r *partition.Replica, child *fsm.Child) error {
	if err := r.Group().ReadIndex(ctx); err != nil {
		return err
	}
	parent := r.ID()
	now, err := n.router.Now(ctx, 1)
	if err != nil {
		return err
	}
	return n.editState(ctx, func(s *placement.State) error {
		if c := s.Change(parent); c == nil || c.Kind != placement.Split || c.Other != child.ID {
			return errNoChange
		}
		if err := s.EndSplit(parent, now.Add(splitRests.Milliseconds())); err != nil {
			return err
		}
		// The partitions' own count of epochs is what counts: it may be ahead of the state's.
		s.FindRange(parent).Epoch, s.FindRange(child.ID).Epoch = child.Epoch, child.Epoch
		return nil
	})
}

// errNoChange ends an edit that is not needed any more.
var errNoChange = errors.New("cluster: there is nothing to change")

// editState changes the cluster's state, again and again until nobody changed it meanwhile.
func (n *Node) editState(ctx context.Context, fn func(s *placement.State) error) error {
	err := n.documents.Change(ctx, stateKey, func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrFault, err)
		}
		if err := fn(s); err != nil {
			return nil, err
		}
		if err := s.Check(); err != nil {
			return nil, err
		}
		return s.Encode(), nil
	})
	if errors.Is(err, errNoChange) {
		return nil
	}
	return err
}

// prepareStores makes the stores of all members of a group durable. An error: not all have answered.
func (n *Node) prepareStores(ctx context.Context, r *partition.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var asking sync.WaitGroup
	peers := r.Group().Status().Peers
	errs := make([]error, len(peers))
	for i, p := range peers {
		if p.ID != n.identity.Node() {
			asking.Go(func() { _, errs[i] = n.hub.Call(ctx, p.ID, rpc.Checkpoint, nil) })
		}
	}
	err := n.store.Checkpoint(nil)
	asking.Wait()
	return errors.Join(append(errs, err)...)
}

// Save makes this node's store durable: neither a kill nor a power cut takes it back to before.
func (n *Node) Save(context.Context) error { return n.store.Checkpoint(nil) }

// handlePrepare makes the store durable.
func (n *Node) handlePrepare(context.Context, []byte) ([]byte, error) {
	return nil, n.store.Checkpoint(nil)
}

// recount finds out how many names a partition has whose range has changed, if this node leads it.
func (n *Node) recount(r *partition.Replica) {
	if s := r.Machine().State(); !s.Uncounted || !r.Leads() {
		return
	}
	o, err := r.Machine().Recount()
	if err != nil {
		n.fault(err)
		return
	}
	if o != nil {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
		defer cancel()
		_, _ = r.Write(ctx, fsm.Unit{o}) // if it does not get there, the next round counts again
	}
}

// replayedEntries is how long a log may be for a new replica to be given all of it.
const replayedEntries = 256

// skipped is up to where a new replica is not to be given the log: a snapshot brings it no more than the log would, for a fraction of the
// work, and no faster than the copying of replicas may go. That the log does not begin at its beginning is enough for that, and the other
// replicas need nothing of there.
func skipped(r *partition.Replica) uint64 {
	if s := r.Group().Status(); s.First == 1 && s.Applied > replayedEntries {
		return s.First
	}
	return 0
}

// passRanged removes from a group's log what a replica that is made anew must not be given: what is about another range. A replica that
// has lost its state behind an entry that it had applied takes a snapshot of that one or a later.
func (n *Node) passRanged(r *partition.Replica, applied uint64) error {
	err := r.Group().CompactPast(max(r.Machine().State().Ranged, applied))
	if errors.Is(err, raftgroup.ErrNothingToCompact) {
		err = fmt.Errorf("the log still has the former range: %w", err)
	}
	return err
}
