package replicas

import (
	"context"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
)

var (
	// Late copy: it only reads.
	awaitReplicaRPC = rpc.NewMethod[partitionRequest, rpc.Empty](rpc.AwaitReplica)
	// Late copy: it reads, and revokes the fast path of the TSO. That is always safe, and the meta leader enables
	// it again in its next round.
	groupMembersRPC = rpc.NewJSONMethod[partitionRequest, membersResponse](rpc.GroupMembers)
)

// partitionRequest names a partition.
type partitionRequest = rpc.Uint

// membersResponse lists node IDs.
type membersResponse []string

const membersTimeout = time.Second

// GroupMembers asks a node for the committed members of a group. It returns nil unless the node
// leads the group.
func GroupMembers(ctx context.Context, e *rpc.Endpoint, node string, id uint32) []string {
	members, _ := groupMembersRPC.CallWithin(ctx, e, node, membersTimeout, partitionRequest(id))
	return members
}

// handleGroupMembers returns the committed members of a group that this node leads. The caller may
// be a new TSO leader, so the handler first revokes the co-located TSO fast path.
func (m *Manager) handleGroupMembers(ctx context.Context, req partitionRequest) (members membersResponse, err error) {
	r := m.cfg.Set.Get(uint32(req))
	if r == nil {
		return nil, rpc.Refuse(partition.ErrNotLeader)
	}
	m.cfg.RevokeFastPath()
	peers, err := r.Group().CommittedMembers(ctx)
	if err != nil {
		return nil, rpc.Refuse(err)
	}
	for _, p := range peers {
		members = append(members, p.ID)
	}
	return members, nil
}
