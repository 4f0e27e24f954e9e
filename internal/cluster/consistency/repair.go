package consistency

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

// errTransferred makes the coordinator repeat its request at the new leader.
var errTransferred = errors.New("the leader is not in the majority and is transferring its leadership")

// handleRepair discards the replicas that differ from the majority. It excludes membership changes
// and merges meanwhile, so the majority that it verifies is the group's quorum.
func (c *Checker) handleRepair(ctx context.Context, req checkID) (rpc.Empty, error) {
	r := c.deps.Replicas.Get(req.Partition)
	if r == nil || !r.Leads() {
		return rpc.Empty{}, rpc.Refuse(partition.ErrNotLeader)
	}
	return rpc.Empty{}, r.Configure(ctx, func() error { return c.repair(ctx, r, req) })
}

func (c *Checker) repair(ctx context.Context, r *partition.Replica, id checkID) error {
	term := r.Group().Status().Term
	members, err := r.Group().CommittedMembers(ctx)
	if err != nil {
		return err
	}
	// The digests are cached, so a member that does not return one promptly is down or lags.
	collectCtx, cancel := context.WithTimeout(ctx, digestWait)
	defer cancel()
	v := compare(c.collect(collectCtx, id, members))
	switch {
	case len(v.majority) == 0:
		return errors.New("the replicas that agree are no longer a reachable majority")
	case len(v.minority) == 0:
		return errors.New("the replica that differs is unreachable or already being rebuilt")
	case !slices.Contains(v.majority, c.cfg.NodeID):
		i := slices.IndexFunc(members, func(p raftgroup.Peer) bool { return p.Voter && slices.Contains(v.majority, p.ID) })
		if err := r.TransferLeadership(ctx, members[i].ID); err != nil {
			return fmt.Errorf("cannot transfer the leadership to the majority: %w", err)
		}
		return errTransferred
	}
	req := discardRequest{checkID: id, Term: term, Members: members}
	// All of them go now. One that stayed could become leader and send its state to the others.
	var errs []error
	for _, node := range v.minority {
		_, err := discardRPC.Call(ctx, c.deps.Endpoint, node, req)
		c.deps.OnDiscarded(node, id.Partition)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// handleDiscard discards the local replica, which the leader has found to differ in a check.
func (c *Checker) handleDiscard(ctx context.Context, req discardRequest) (rpc.Empty, error) {
	snap := c.snapshots.find(req.checkID)
	if snap == nil {
		return rpc.Empty{}, fmt.Errorf("the replica has no checksum for index %d", req.Index)
	}
	if r := c.deps.Replicas.Get(req.Partition); r != nil {
		if s := r.Group().Status(); s.Term != req.Term || !slices.Equal(s.Peers, req.Members) {
			return rpc.Empty{}, fmt.Errorf("the leader or the members have changed since the repair began in term %d", req.Term)
		}
	}
	err := c.deps.Discard(req.Partition, snap.Epoch, func() error {
		if c.snapshots.last(req.Partition) != snap || !snap.Current() {
			return fmt.Errorf("a later check or a snapshot has superseded the check at index %d", req.Index)
		}
		return ctx.Err() // The leader has given up.
	})
	if err == nil {
		c.rebuilds.Add(1)
		c.cfg.Logger.Warn().Uint32("partition", req.Partition).Uint64("index", req.Index).
			Msg("the local replica differs from the majority; rebuilding it from a snapshot")
	}
	return rpc.Empty{}, err
}
