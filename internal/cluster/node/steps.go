package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// changesAtOnce limits the splits and merges that this node executes concurrently.
const stepsAtOnce = 8

// changeCooldown is how long the planner leaves a partition alone after a split or merge.
const splitRests = time.Minute

// runExecutor executes the planned splits and merges of the partitions that this node leads. It
// keeps no state: the partition's own state shows the progress, so the next leader can continue.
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
	for _, c := range n.router.Routes().State.Changes {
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
				n.cfg.Logger.Warn().Err(err).Uint32("partition", c.Range).Msgf("the %s has not finished; retrying", c.Kind)
			}
		})
	}
	running.Wait()
	for _, r := range n.Replicas() {
		n.recount(r)
	}
}

// executeSplit continues a split from its current stage.
func (n *Node) splitStep(ctx context.Context, r *partition.Replica, c *placement.Change) error {
	if child := childOf(r, c.Other); child != nil {
		return n.reportSplit(ctx, r, child)
	}
	s := r.Machine().State()
	var o op.Op = &op.Split{Child: c.Other, At: c.At, Epoch: s.Epoch}
	if c.Cancel || !s.Splits(c.At) {
		o = &op.Fence{Epoch: s.Epoch} // The fence voids any split proposed earlier.
	} else if err := n.stillWanted(ctx, c); err != nil {
		return err
	} else {
		// The child's log may start only after a checkpoint, and writes stall until then. A
		// checkpoint now shortens that one. It is only an optimization, so errors are ignored.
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

// errCanceled means that the cluster state no longer contains the split or merge.
var errUnwanted = errors.New("the change was canceled")

// checkPlanned confirms with the meta leader that a split or merge is still planned. Otherwise a
// leader with a stale state could execute a change that another leader has just abandoned, and the
// range map would never reflect it.
//
// The caller must read the partition's epoch first. A leader that abandons a change marks it
// canceled first and then raises the epoch, so either this check or the epoch check fails.
func (n *Node) stillWanted(ctx context.Context, c *placement.Change) error {
	doc, found, err := n.documents.Get(ctx, meta.StateKey)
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

func sameChange(now, was *placement.Change) bool {
	return now != nil && now.Kind == was.Kind && now.Range == was.Range && now.Other == was.Other && now.Began == was.Began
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
// before the cluster state does, and a deposed leader may have applied it first.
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
		// The partition's epoch is authoritative and may be ahead of the cluster state.
		s.FindRange(parent).Epoch, s.FindRange(child.ID).Epoch = child.Epoch, child.Epoch
		return nil
	})
}

// ErrNoChange makes UpdateState succeed without writing.
var errNoChange = errors.New("nothing to change")

// UpdateState applies fn to the cluster state, validates the result and writes it. It retries on a
// version conflict.
func (n *Node) editState(ctx context.Context, fn func(s *placement.State) error) error {
	err := n.documents.Change(ctx, meta.StateKey, func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", router.ErrFault, err)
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

// checkpointMembers checkpoints the store of every member of a group.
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

// Save checkpoints this node's store, so that its current state survives a power failure.
func (n *Node) Save(context.Context) error { return n.store.Checkpoint(nil) }

func (n *Node) handlePrepare(context.Context, []byte) ([]byte, error) {
	return nil, n.store.Checkpoint(nil)
}

// recount restores the key counts of a partition whose range has changed, if this node leads it.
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
		_, _ = r.Write(ctx, fsm.Unit{o}) // If this fails, the next round counts again.
	}
}

// replayEntriesMax is the longest log that a new replica receives in full.
const replayedEntries = 256

// skipReplay returns the index up to which the log must be truncated before a replica is added, or
// 0. For a long log a snapshot is cheaper than a replay, and it obeys the copy rate limit. Dropping
// the first entry is enough to force one, and no other replica needs that entry.
func skipped(r *partition.Replica) uint64 {
	if s := r.Group().Status(); s.First == 1 && s.Applied > replayedEntries {
		return s.First
	}
	return 0
}

// truncateForNewReplica drops the log entries that a new replica must not apply, because they
// belong to an earlier range of the partition. It also drops those up to applied: a replica that
// lost its state needs a snapshot at or after the last index that it applied.
func (n *Node) passRanged(r *partition.Replica, applied uint64) error {
	err := r.Group().CompactPast(max(r.Machine().State().Ranged, applied))
	if errors.Is(err, raftgroup.ErrNothingToCompact) {
		err = fmt.Errorf("the log still has entries of the partition's earlier range: %w", err)
	}
	return err
}
