package node

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/state/fsm"
)

// What is left of a partition that was taken over by its neighbour: its replica here, which answers nothing any more, its log, and a
// grave. They are removed beside the log of the neighbour.

// endAbsorbed removes what is left here of a partition that was taken over here.
func (n *Node) endAbsorbed(by, id uint32) error {
	if left := n.Replica(by); left != nil {
		n.router.learn(extentOf(left))
		if left.Leads() {
			n.feeds.table.WakeAll()
		}
	}
	n.waitForBirth(id)
	defer n.births.end(id)
	if err := n.closeEnded(id); err != nil {
		return err
	}
	if err := n.store.Checkpoint(nil); err != nil { // a power cut must not bring back its record when its log is gone
		return err
	}
	return n.clearGrave(id)
}

// waitForBirth waits until nobody else opens or closes a replica, and keeps others from it. n.births.end must follow.
func (n *Node) waitForBirth(id uint32) {
	for !n.births.begin(id) {
		clock.Pause(context.Background(), time.Millisecond)
	}
}

func (n *Node) closeEnded(id uint32) error {
	r := n.Replica(id)
	if r == nil {
		return nil
	}
	n.replicas.remove(id)
	return r.End()
}

// restoring ends the replicas here of partitions that a snapshot's state has absorbed, and removes all they had: it is in the snapshot,
// which is kept until it is installed.
func (n *Node) restoring(s *fsm.State) error {
	for _, a := range s.Absorbed {
		there, err := n.stored(a.ID)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		n.waitForBirth(a.ID)
		err = n.endForGood(a.ID)
		n.births.end(a.ID)
		if err != nil {
			return err
		}
	}
	return nil
}

// endForGood removes a replica of a partition that is no more, with all it has.
func (n *Node) endForGood(id uint32) error {
	r := n.Replica(id)
	if err := n.closeEnded(id); err != nil {
		return err
	}
	if r != nil {
		r.Machine().Leave()
	}
	if err := fsm.Bury(n.store, id); err != nil {
		return err
	}
	if err := n.store.Checkpoint(nil); err != nil {
		return err
	}
	n.cfg.Logger.Info().Uint32("partition", id).Msg("the replica of a partition that was merged was removed from this node")
	return n.clearGrave(id)
}

// stored tells whether a partition's record is in the store.
func (n *Node) stored(id uint32) (bool, error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	_, found, err := fsm.LoadState(snap, id)
	return found, err
}

// undecided tells whether a replica may still be taken over here: it is frozen for a neighbour whose replica here has not come past that
// attempt. It must stay until then, or that one could not go on.
func (n *Node) undecided(r *partition.Replica) (bool, error) {
	frozen := r.Machine().FrozenFor()
	if frozen.By == 0 {
		return false, nil
	}
	snap := n.store.Snapshot()
	defer snap.Close()
	left, found, err := fsm.LoadState(snap, frozen.By)
	return found && !left.Empty && left.Epoch <= frozen.Epoch, err
}

// retireMerged removes a replica of a partition that is not in the range map any more: its neighbour has it. It is done here when this
// node was not among the members that had it in common.
func (n *Node) retireMerged(r *partition.Replica) error {
	if wait, err := n.undecided(r); err != nil || wait {
		return err
	}
	if !n.births.begin(r.ID()) {
		return nil
	}
	defer n.births.end(r.ID())
	if there, err := n.stored(r.ID()); err != nil || !there || n.Replica(r.ID()) != r {
		return err // it is being removed
	}
	return n.endForGood(r.ID())
}

// absorber is the replica here of the partition that has taken over another one lately; nil: there is none.
func (n *Node) absorber(id uint32) *partition.Replica {
	for _, r := range n.Replicas() {
		s := r.Machine().State()
		if slices.ContainsFunc(s.Absorbed, func(a fsm.Absorbed) bool { return a.ID == id }) {
			return r
		}
	}
	return nil
}

// elsewhere is the answer of a node that has no replica of a partition: who has it, if that is known.
func (n *Node) elsewhere(id uint32) []byte {
	if r := n.absorber(id); r != nil {
		return extentOf(r).append([]byte{endAbsorbed})
	}
	return []byte{endNotLeader}
}
