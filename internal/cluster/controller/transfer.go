package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
)

// TransferLeader asks node from to transfer a leadership to node to. led is the report in which from
// claims that leadership, and the node refuses the request in a later term.
func TransferLeader(ctx context.Context, e *rpc.Endpoint, led *placement.ReplicaReport, from, to string) error {
	req := transferRequest{Range: led.Range, To: to, Term: led.Term}
	_, err := transferRPC.Call(ctx, e, from, req)
	return err
}

// balancingPause is how long the balancer leaves an operator's choice of leaders alone. If the operator has moved
// them off a disk that is becoming slow, its node notices that in this time.
const balancingPause = 15 * time.Second

// PauseBalancing asks the meta leader not to balance leaders for balancingPause. A failure is harmless.
func PauseBalancing(ctx context.Context, e *rpc.Endpoint, metaLeader string) {
	_, _ = pauseRPC.CallWithin(ctx, e, metaLeader, nodestatus.PollTimeout, rpc.Empty{})
}

func (c *Controller) handlePause(context.Context, rpc.Empty) (rpc.Empty, error) {
	c.pausedUntil.Store(int64(c.cfg.Clock.Mono() + balancingPause))
	return rpc.Empty{}, nil
}

var errTransferee = errors.New("the target node is shutting down or unreachable")

func (c *Controller) handleTransfer(ctx context.Context, req transferRequest) (rpc.Empty, error) {
	r := c.cfg.Replicas.Get(req.Range)
	if r == nil || !r.Group().Status().Leader {
		return rpc.Empty{}, rpc.Refuse(partition.ErrNotLeader)
	}
	if err := c.checkRank(req.To); err != nil {
		return rpc.Empty{}, rpc.Refuse(err)
	}
	if !c.cfg.Membership.AcceptsLeadership(ctx, req.To) {
		return rpc.Empty{}, rpc.Refuse(errTransferee)
	}
	if term := r.Group().Status().Term; req.Term != term {
		return rpc.Empty{}, rpc.Refuse(fmt.Errorf("the request is for term %d, but the partition is in term %d", req.Term, term))
	}
	return rpc.Empty{}, r.TransferLeadership(ctx, req.To)
}

// checkRank returns an error if a node ranks below this one, so that it would hand the leadership back.
func (c *Controller) checkRank(node string) error {
	state := c.cfg.Router.State()
	own, other := state.Rank(c.cfg.NodeID, c.condition(c.cfg.NodeID)), state.Rank(node, c.condition(node)).Settled()
	switch {
	case other.Compare(own) <= 0:
		return nil
	case other.Fitness > own.Fitness:
		return fmt.Errorf("node %s %v; choose another node", state.DisplayName(node), other.Fitness)
	case other.Zone == own.Zone:
		return fmt.Errorf("the disk of node %s has recently been slower than the others; choose another node", state.DisplayName(node))
	}
	return fmt.Errorf("leader-zones prefers the current leader to node %s; change that setting first", state.DisplayName(node))
}
