package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// retireUnwanted removes replicas that this node is not to have any more, once their group has dropped them.
func (n *Node) retireUnwanted(routes *routes) error {
	for _, r := range n.Replicas() {
		if r.ID() == fsm.Meta || routes.version == 0 || slices.Contains(routes.members(r.ID()), n.identity.Node()) {
			continue
		}
		if err := n.retireUnlessNeeded(r, routes); err != nil {
			return err
		}
	}
	return nil
}

// retireUnlessNeeded removes a replica that the cluster's state does not give to this node, if nothing needs it any more.
func (n *Node) retireUnlessNeeded(r *partition.Replica, routes *routes) error {
	if routes.byID[r.ID()] == nil {
		if routes.state.Awaits(r.ID()) {
			return nil // a child of which the state does not know yet
		}
		return n.retireMerged(r)
	}
	if wait, err := n.undecided(r); err != nil || wait || r.Leads() || !n.dropped(r.ID()) {
		return err
	}
	return n.retire(r)
}

// dropped tells whether the leader of a group says that this node is not a member. Who that is may not be known here: the group
// tells its former members nothing any more. So all are asked, the one that led last first.
func (n *Node) dropped(id uint32) bool {
	asked := map[string]bool{"": true, n.identity.Node(): true}
	for _, node := range append([]string{n.router.known(id), n.router.hints.get(id)}, n.router.routes.Load().members(id)...) {
		if asked[node] {
			continue
		}
		asked[node] = true
		if members := n.whoIs(n.ctx, node, id); len(members) > 0 {
			n.router.hints.set(id, node)
			return !slices.Contains(members, n.identity.Node())
		}
	}
	return false
}

// whoIs asks a node for the members of a group that it leads; none when it does not.
func (n *Node) whoIs(ctx context.Context, node string, id uint32) (members []string) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	answer, err := n.hub.Call(ctx, node, rpc.GroupMembers, binary.AppendUvarint(nil, uint64(id)))
	if err != nil || json.Unmarshal(answer, &members) != nil {
		return nil
	}
	return members
}

// handleWhoIs tells the members of a group that this node leads, of a configuration that is committed. Who asks may be about to lead the
// clock: it has no resident here from now on.
func (n *Node) handleWhoIs(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil || len(rest) > 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.Replica(id)
	if r == nil {
		return nil, rpc.Refuse(partition.ErrNotLeader)
	}
	n.oracle.vacate()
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

// retire removes a replica from this node. It is stopped, and then the group is asked once more: a leader that took the node in again
// meanwhile may count on what the replica had until then. After that a new replica starts from nothing. What is left of it is a grave, made
// durable before its log goes: a store that a power cut has taken back must not hold a replica without a log.
func (n *Node) retire(r *partition.Replica) error {
	if !n.births.begin(r.ID()) {
		return nil
	}
	defer n.births.end(r.ID())
	if n.Replica(r.ID()) != r {
		return nil // it is being removed
	}
	n.replicas.remove(r.ID())
	if err := r.Close(); err != nil {
		return err
	}
	if !n.dropped(r.ID()) {
		return n.openReplica(r.ID())
	}
	r.Machine().Leave() // a read that was confirmed while this node led must not see it cleared
	if err := fsm.Bury(n.store, r.ID()); err != nil {
		return err
	}
	if err := n.store.Checkpoint(nil); err != nil {
		return err
	}
	n.cfg.Logger.Info().Uint32("partition", r.ID()).Msg("the replica was removed from this node")
	return n.clearGrave(r.ID())
}

// clearGraves finishes what a stop has interrupted.
func (n *Node) clearGraves() error {
	graves, err := fsm.Graves(n.store)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(graves, func(g fsm.Grave) bool { return g.Absorbed && !g.Cleared }) {
		if err := n.store.Checkpoint(nil); err != nil { // as in endAbsorbed
			return err
		}
	}
	for _, g := range graves {
		if g.Cleared {
			continue // a log is that of a replica that was made here since
		}
		if err := n.clearGrave(g.ID); err != nil {
			return err
		}
	}
	return nil
}

// clearGrave removes what a replica has left. That it is cleared is durable when it returns: else, after a power cut, the log of the
// next replica here would be taken for this one's.
func (n *Node) clearGrave(id uint32) error {
	grave, _, err := n.grave(id)
	if err != nil {
		return err
	}
	if err := raftgroup.Forget(n.log.Group(id), n.groupDir(id)); err != nil {
		return err
	}
	n.claims.release(id) // a snapshot that was admitted, and never installed, went with that
	if grave.Absorbed {  // it never comes back, nor does anybody who counts on it
		if err := n.log.RemoveGroup(id); err != nil {
			return err
		}
	}
	freed, err := fsm.Clear(n.store, id)
	if err != nil {
		return err
	}
	n.collector.cleared.Add(freed)
	return n.store.Checkpoint(nil)
}

func (n *Node) groupDir(id uint32) string {
	return filepath.Join(n.cfg.DataDir, "groups", fmt.Sprint(id))
}

// buried tells whether this node had a replica of a partition that was removed.
func (n *Node) buried(id uint32) bool {
	_, found, err := n.grave(id)
	return found || err != nil
}

func (n *Node) grave(id uint32) (fsm.Grave, bool, error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	return fsm.LoadGrave(snap, id)
}
