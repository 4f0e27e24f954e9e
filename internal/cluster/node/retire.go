package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// collect destroys the replicas that the cluster state no longer assigns to this node.
func (n *Node) retireUnwanted(routes *router.Routes) error {
	for _, r := range n.Replicas() {
		if r.ID() == fsm.Meta || routes.Version == 0 || slices.Contains(routes.Members(r.ID()), n.identity.Node()) {
			continue
		}
		if err := n.retireUnlessNeeded(r, routes); err != nil {
			return err
		}
	}
	return nil
}

// collectReplica destroys an unassigned replica once its group has dropped it and no merge needs
// it.
func (n *Node) retireUnlessNeeded(r *partition.Replica, routes *router.Routes) error {
	if routes.ByID[r.ID()] == nil {
		if routes.State.Awaits(r.ID()) {
			return nil // It is a split child that the cluster state does not list yet.
		}
		return n.retireMerged(r)
	}
	if wait, err := n.undecided(r); err != nil || wait || r.Leads() || !n.dropped(r.ID()) {
		return err
	}
	return n.retire(r)
}

// dropped reports whether the group's leader confirms that this node is not a member. A former
// member receives no Raft messages and may not know the leader, so it asks the last known leader
// and then every member.
func (n *Node) dropped(id uint32) bool {
	asked := map[string]bool{"": true, n.identity.Node(): true}
	for _, node := range append([]string{n.router.KnownLeader(id), n.router.Hint(id)}, n.router.Routes().Members(id)...) {
		if asked[node] {
			continue
		}
		asked[node] = true
		if members := n.whoIs(n.ctx, node, id); len(members) > 0 {
			n.router.SetHint(id, node)
			return !slices.Contains(members, n.identity.Node())
		}
	}
	return false
}

// GroupMembers asks a node for the committed members of a group. It returns nil unless the node
// leads the group.
func (n *Node) whoIs(ctx context.Context, node string, id uint32) (members []string) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	answer, err := n.hub.Call(ctx, node, rpc.GroupMembers, binary.AppendUvarint(nil, uint64(id)))
	if err != nil || json.Unmarshal(answer, &members) != nil {
		return nil
	}
	return members
}

// handleGroupMembers returns the committed members of a group that this node leads. The caller may
// be a new TSO leader, so the handler first revokes the co-located TSO fast path.
func (n *Node) handleWhoIs(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil || len(rest) > 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.Replica(id)
	if r == nil {
		return nil, rpc.Refuse(partition.ErrNotLeader)
	}
	n.tso.RevokeFastPath()
	peers, err := r.Group().CommittedMembers(ctx)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	var members []string
	for _, p := range peers {
		members = append(members, p.ID)
	}
	return json.Marshal(members)
}

// destroy removes a replica that its group has dropped. It closes the replica and then asks the
// leader again, because a leader that added this node back in between may rely on the replica's
// log.
//
// The tombstone is durable before the log is removed. Otherwise a power failure could restore a
// replica without its log.
func (n *Node) retire(r *partition.Replica) error {
	if !n.births.begin(r.ID()) {
		return nil
	}
	defer n.births.end(r.ID())
	if n.Replica(r.ID()) != r {
		return nil // Another goroutine is destroying it.
	}
	n.replicas.remove(r.ID())
	if err := r.Close(); err != nil {
		return err
	}
	if !n.dropped(r.ID()) {
		return n.openReplica(r.ID())
	}
	r.Machine().Leave() // A read that was confirmed while this node led must not see cleared data.
	if err := fsm.Bury(n.store, r.ID()); err != nil {
		return err
	}
	if err := n.store.Checkpoint(nil); err != nil {
		return err
	}
	n.cfg.Logger.Info().Uint32("partition", r.ID()).Msg("the replica was removed from this node")
	return n.clearGrave(r.ID())
}

// clearTombstones finishes the removals that a restart interrupted.
func (n *Node) clearGraves() error {
	graves, err := fsm.Graves(n.store)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(graves, func(g fsm.Grave) bool { return g.Absorbed && !g.Cleared }) {
		if err := n.store.Checkpoint(nil); err != nil { // See destroySubsumed.
			return err
		}
	}
	for _, g := range graves {
		if g.Cleared {
			continue // Any log belongs to a replica that was created later.
		}
		if err := n.clearGrave(g.ID); err != nil {
			return err
		}
	}
	return nil
}

// clearTombstone removes the log and data of a destroyed replica. It ends with a checkpoint.
// Otherwise, after a power failure, it would run again and remove the log of the partition's next
// replica.
func (n *Node) clearGrave(id uint32) error {
	grave, _, err := n.grave(id)
	if err != nil {
		return err
	}
	if err := raftgroup.Forget(n.log.Group(id), n.groupDir(id)); err != nil {
		return err
	}
	n.claims.release(id) // Forget also removed any snapshot that was admitted but not applied.
	if grave.Absorbed {  // The group never returns, so its Raft state can go too.
		if err := n.log.RemoveGroup(id); err != nil {
			return err
		}
	}
	freed, err := fsm.Clear(n.store, id)
	if err != nil {
		return err
	}
	n.gc.AddCleared(freed)
	return n.store.Checkpoint(nil)
}

func (n *Node) groupDir(id uint32) string {
	return filepath.Join(n.cfg.DataDir, "groups", fmt.Sprint(id))
}

// hasTombstone reports whether this node has destroyed a replica of the partition. It also returns
// true if the store cannot be read.
func (n *Node) buried(id uint32) bool {
	_, found, err := n.grave(id)
	return found || err != nil
}

func (n *Node) grave(id uint32) (fsm.Grave, bool, error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	return fsm.LoadGrave(snap, id)
}
