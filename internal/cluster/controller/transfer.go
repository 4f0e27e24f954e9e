package controller

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
)

// TransferLeader asks node from to transfer its leadership of a partition to node to.
func TransferLeader(ctx context.Context, e *rpc.Endpoint, id uint32, from, to string) error {
	_, err := transferRPC.Call(ctx, e, from, transferRequest{Range: id, To: to})
	return err
}

var errTransferee = errors.New("the target node is shutting down or unreachable")

func (c *Controller) handleTransfer(ctx context.Context, req transferRequest) (rpc.Empty, error) {
	r := c.cfg.Replicas.Get(req.Range)
	if r == nil || !r.Group().Status().Leader {
		return rpc.Empty{}, rpc.Refuse(partition.ErrNotLeader)
	}
	if !c.cfg.Membership.AcceptsLeadership(ctx, req.To) {
		return rpc.Empty{}, rpc.Refuse(errTransferee)
	}
	return rpc.Empty{}, r.TransferLeadership(ctx, req.To)
}

// transfersAtOnce limits the concurrent transfers of DrainLeaders.
const transfersAtOnce = 16

// DrainLeaders transfers this node's leaderships to other voters before it stops, which spares
// their groups an election timeout. The node keeps the leaderships that have not moved when ctx is
// done, and accepts no more transfers. Leases keep their remaining time in either case.
func (c *Controller) DrainLeaders(ctx context.Context) {
	c.cfg.Membership.RefuseLeadership()
	var led []*partition.Replica
	for _, r := range c.cfg.Replicas.All() {
		if r.Group().Status().Leader {
			led = append(led, r)
		}
	}
	transferees := c.transferees(ctx, led)
	taskgroup.Each(led, transfersAtOnce, func(r *partition.Replica) {
		c.transferAway(ctx, r, transferees)
		r.RecordLeaseClock(ctx) // for a leadership that stays here
	})
}

// transferees returns the other voters of the groups that accept a leadership.
func (c *Controller) transferees(ctx context.Context, led []*partition.Replica) []string {
	var voters []string
	for _, r := range led {
		for _, p := range r.Group().Status().Peers {
			if p.Voter && p.ID != c.cfg.NodeID && !slices.Contains(voters, p.ID) {
				voters = append(voters, p.ID)
			}
		}
	}
	refusing := nodestatus.CallEach(ctx, voters, c.cfg.Membership.AcceptsLeadership)
	return slices.DeleteFunc(voters, func(node string) bool { return slices.Contains(refusing, node) })
}

// transferAway tries each transferee in turn until one takes the leadership.
func (c *Controller) transferAway(ctx context.Context, r *partition.Replica, transferees []string) {
	for _, p := range r.Group().Status().Peers {
		if !p.Voter || !slices.Contains(transferees, p.ID) {
			continue
		}
		err := r.TransferLeadership(ctx, p.ID)
		if err == nil || ctx.Err() != nil {
			return
		}
		c.cfg.Logger.Debug().Err(err).Uint32("partition", r.ID()).Str("to", p.ID).Msg("leadership transfer failed")
	}
}
