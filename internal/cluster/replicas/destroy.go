package replicas

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// collect destroys the replicas that the cluster state no longer assigns to this node.
func (m *Manager) collect(ctx context.Context, routes *router.Routes) error {
	for _, r := range m.cfg.Set.All() {
		if r.ID() == fsm.Meta || routes.Version == 0 || slices.Contains(routes.Members(r.ID()), m.cfg.NodeID) {
			continue
		}
		if err := m.collectReplica(ctx, r, routes); err != nil {
			return err
		}
	}
	return nil
}

// collectReplica destroys an unassigned replica that no merge needs, once its group has dropped it or
// its partition has left the range map through a merge. The latter happens on a node that was not a
// member when the merge was applied.
func (m *Manager) collectReplica(ctx context.Context, r *partition.Replica, routes *router.Routes) error {
	listed := routes.ByID[r.ID()] != nil
	if !listed && routes.State.MayExist(r.ID()) {
		return nil // It is a split child that the cluster state does not list yet.
	}
	wait, err := m.awaitsMerge(r)
	if err != nil || wait {
		return err
	}
	if listed && (r.Leads() || !m.dropped(ctx, r.ID())) {
		return nil
	}
	if !m.locks.tryLock(r.ID()) {
		return nil
	}
	defer m.locks.unlock(r.ID())
	if m.cfg.Set.Get(r.ID()) != r {
		return nil // Another goroutine is destroying it.
	}
	if listed {
		return m.destroy(ctx, r)
	}
	found, err := m.stored(r.ID())
	if err != nil || !found {
		return err
	}
	return m.destroyMerged(r.ID())
}

// dropped reports whether the group's leader confirms that this node is not a member. A former
// member receives no Raft messages and may not know the leader, so it asks the last known leader
// and then every member.
func (m *Manager) dropped(ctx context.Context, id uint32) bool {
	asked := map[string]bool{"": true, m.cfg.NodeID: true}
	for _, node := range append([]string{m.cfg.Router.KnownLeader(id), m.cfg.Router.Hint(id)}, m.cfg.Router.Routes().Members(id)...) {
		if asked[node] {
			continue
		}
		asked[node] = true
		if members := GroupMembers(ctx, m.cfg.Endpoint, node, id); len(members) > 0 {
			m.cfg.Router.SetHint(id, node)
			return !slices.Contains(members, m.cfg.NodeID)
		}
	}
	return false
}

// destroy removes a replica that its group has dropped. It closes the replica and then asks the
// leader again, because a leader that added this node back in between may rely on the replica's
// log.
//
// The tombstone is durable before the log is removed. Otherwise a power failure could restore a
// replica without its log. The caller holds the partition's lock.
func (m *Manager) destroy(ctx context.Context, r *partition.Replica) error {
	m.cfg.Set.remove(r.ID())
	if err := r.CloseRemoved(); err != nil {
		return err
	}
	if !m.dropped(ctx, r.ID()) {
		return m.Open(r.ID())
	}
	r.Machine().InvalidateReads() // A read that was confirmed while this node led must not see cleared data.
	return m.erase(r.ID(), "the replica was removed from this node")
}

// erase makes the tombstone of a closed replica durable, logs message, and then removes the
// replica's log and data.
func (m *Manager) erase(id uint32, message string) error {
	if err := fsm.Destroy(m.cfg.Store, id); err != nil {
		return err
	}
	if err := m.cfg.Store.Checkpoint(nil); err != nil {
		return err
	}
	m.cfg.Logger.Info().Uint32("partition", id).Msg(message)
	return m.clearTombstone(id)
}

// clearTombstones finishes the removals that a restart interrupted.
func (m *Manager) clearTombstones() error {
	tombstones, err := fsm.Tombstones(m.cfg.Store)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(tombstones, func(g fsm.Tombstone) bool { return g.Subsumed && !g.Cleared }) {
		if err := m.cfg.Store.Checkpoint(nil); err != nil { // See destroySubsumed.
			return err
		}
	}
	for _, g := range tombstones {
		if g.Cleared {
			continue // Any log belongs to a replica that was created later.
		}
		if err := m.clearTombstone(g.ID); err != nil {
			return err
		}
	}
	return nil
}

// clearTombstone removes the log and data of a destroyed replica. It ends with a checkpoint.
// Otherwise, after a power failure, it would run again and remove the log of the partition's next
// replica.
func (m *Manager) clearTombstone(id uint32) error {
	tombstone, _, err := m.tombstone(id)
	if err != nil {
		return err
	}
	if err := raftgroup.Destroy(m.cfg.Log.Group(id), m.groupDir(id)); err != nil {
		return err
	}
	m.reservations.release(id) // Forget also removed any snapshot that was admitted but not applied.
	if tombstone.Subsumed {    // The group never returns, so its Raft state can go too.
		if err := m.cfg.Log.RemoveGroup(id); err != nil {
			return err
		}
	}
	freed, err := fsm.Clear(m.cfg.Store, id)
	if err != nil {
		return err
	}
	m.cfg.OnCleared(freed)
	return m.cfg.Store.Checkpoint(nil)
}

func (m *Manager) groupDir(id uint32) string {
	return filepath.Join(m.cfg.DataDir, "groups", fmt.Sprint(id))
}

func (m *Manager) tombstone(id uint32) (fsm.Tombstone, bool, error) {
	snap := m.cfg.Store.Snapshot()
	defer snap.Close()
	return fsm.LoadTombstone(snap, id)
}

// destroySubsumed closes the replica of a partition that a local merge subsumed, and removes its
// log. Its data now belongs to the left partition.
func (m *Manager) destroySubsumed(by, id uint32) error {
	if left := m.cfg.Set.Get(by); left != nil {
		m.cfg.Router.Learn(left)
		if left.Leads() {
			m.cfg.OnMerge()
		}
	}
	m.locks.lock(id)
	defer m.locks.unlock(id)
	if err := m.closeMerged(id); err != nil {
		return err
	}
	// A power failure must not restore the record without its log.
	if err := m.cfg.Store.Checkpoint(nil); err != nil {
		return err
	}
	return m.clearTombstone(id)
}

func (m *Manager) closeMerged(id uint32) error {
	r := m.cfg.Set.Get(id)
	if r == nil {
		return nil
	}
	m.cfg.Set.remove(id)
	return r.CloseSubsumed()
}

// DestroySubsumedBy destroys the local replicas that a snapshot's state has subsumed. The snapshot
// contains their data, and it is kept on disk until it has been applied.
func (m *Manager) DestroySubsumedBy(s *fsm.State) error {
	for _, a := range s.Subsumed {
		found, err := m.stored(a.ID)
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		m.locks.lock(a.ID)
		err = m.destroyMerged(a.ID)
		m.locks.unlock(a.ID)
		if err != nil {
			return err
		}
	}
	return nil
}

// destroyMerged destroys the replica of a partition that no longer exists, including its data.
func (m *Manager) destroyMerged(id uint32) error {
	r := m.cfg.Set.Get(id)
	if err := m.closeMerged(id); err != nil {
		return err
	}
	if r != nil {
		r.Machine().InvalidateReads()
	}
	return m.erase(id, "removed the local replica of a merged partition")
}

// awaitsMerge reports whether r is frozen for a merge that the local left replica has not yet
// applied or fenced. Until then r must stay, or the left replica could not apply the merge.
func (m *Manager) awaitsMerge(r *partition.Replica) (bool, error) {
	frozen := r.Machine().FrozenFor()
	if frozen.By == 0 {
		return false, nil
	}
	snap := m.cfg.Store.Snapshot()
	defer snap.Close()
	left, found, err := fsm.LoadState(snap, frozen.By)
	return found && !left.Empty && left.Epoch <= frozen.Epoch, err
}
