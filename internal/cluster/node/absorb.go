package node

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/state/fsm"
)

// destroySubsumed closes the replica of a partition that a local merge subsumed, and removes its
// log. Its data now belongs to the left partition.
func (n *Node) endAbsorbed(by, id uint32) error {
	if left := n.Replica(by); left != nil {
		n.router.Learn(left)
		if left.Leads() {
			n.watch.WakeAll()
		}
	}
	n.waitForBirth(id)
	defer n.births.end(id)
	if err := n.closeEnded(id); err != nil {
		return err
	}
	// A power failure must not restore the record without its log.
	if err := n.store.Checkpoint(nil); err != nil {
		return err
	}
	return n.clearGrave(id)
}

// lock waits for the lock of a partition.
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

// destroySubsumedBy destroys the local replicas that a snapshot's state has subsumed. The snapshot
// contains their data, and it is kept on disk until it has been applied.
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

// destroyMerged destroys the replica of a partition that no longer exists, including its data.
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
	n.cfg.Logger.Info().Uint32("partition", id).Msg("removed the local replica of a merged partition")
	return n.clearGrave(id)
}

// stored reports whether the store has a record of the partition.
func (n *Node) stored(id uint32) (bool, error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	_, found, err := fsm.LoadState(snap, id)
	return found, err
}

// awaitsMerge reports whether r is frozen for a merge that the local left replica has not yet
// applied or fenced. Until then r must stay, or the left replica could not apply the merge.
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

// collectMerged destroys a replica whose partition has left the range map through a merge. This
// happens on a node that was not a member when the merge was applied.
func (n *Node) retireMerged(r *partition.Replica) error {
	if wait, err := n.undecided(r); err != nil || wait {
		return err
	}
	if !n.births.begin(r.ID()) {
		return nil
	}
	defer n.births.end(r.ID())
	if there, err := n.stored(r.ID()); err != nil || !there || n.Replica(r.ID()) != r {
		return err // Another goroutine is destroying it.
	}
	return n.endForGood(r.ID())
}

// Subsumer returns the local replica that recently subsumed a partition, or nil.
func (n *Node) absorber(id uint32) *partition.Replica {
	for _, r := range n.Replicas() {
		s := r.Machine().State()
		if slices.ContainsFunc(s.Absorbed, func(a fsm.Absorbed) bool { return a.ID == id }) {
			return r
		}
	}
	return nil
}
