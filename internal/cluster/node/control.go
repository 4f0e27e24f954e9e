package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

// runPlanner plans once per interval while this node leads the meta group.
func (n *Node) control() {
	tick := time.NewTicker(lookInterval)
	defer tick.Stop()
	for {
		between := false
		select {
		case <-tick.C:
		case <-n.tended:
			between = true
		case <-n.ctx.Done():
			return
		}
		if !n.leadsMeta() {
			n.controlling = 0
			continue
		}
		if n.controlling == 0 {
			n.controlling = max(1, n.cfg.Clock.Mono())
		}
		if err := n.controlOnce(between); err != nil && n.ctx.Err() == nil {
			n.cfg.Logger.Warn().Err(err).Msg("replica placement failed; retrying")
		}
	}
}

// plan runs the planner, writes the new cluster state and requests the planned leadership
// transfers. An extra pass between two ticks only completes finished changes, because the planner's
// rate limits assume one pass per interval.
func (n *Node) controlOnce(between bool) error {
	ctx, cancel := context.WithTimeout(n.ctx, tendTimeout)
	defer cancel()
	doc, found, err := n.documents.Get(ctx, meta.StateKey)
	if err != nil || !found {
		return err
	}
	s, err := n.decodeState(doc)
	if err != nil {
		return err
	}
	now := n.tso.Approximate()
	if now == 0 {
		return nil
	}
	if !between {
		n.tso.MaintainFastPath(ctx, s)
	}
	steps := placement.Plan(s, n.reports(s), now, n.limits())
	if between {
		steps = slices.DeleteFunc(steps, func(s placement.Step) bool { return s.Kind != placement.Settle })
	}
	if len(steps) == 0 {
		return nil
	}
	for _, step := range steps {
		step.From, step.To = s.Called(step.From), s.Called(step.To)
		n.cfg.Logger.Info().Stringer("step", step).Msg("planned a placement change")
	}
	next, err := placement.Apply(s, steps, now)
	if err != nil {
		return err
	}
	if next != s {
		if _, err := n.documents.Put(ctx, meta.StateKey, next.Encode(), doc.Version); err != nil {
			return err
		}
	}
	var errs []error
	for _, step := range steps {
		if step.Kind == placement.TransferLeader && !n.cfg.KeepLeaders {
			err := n.order(ctx, step.From, transferOrder{step.Range, step.To})
			// Nothing was changed, for example because the leader moved.
			if !errors.Is(err, raftgroup.ErrUnreachable) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

func (n *Node) limits() placement.Limits {
	l := n.cfg.Limits
	l.DeadAfter = n.cfg.DeadAfter
	return l
}

// State returns the current cluster state and its version, read through the meta leader. The state
// is nil if the cluster is still being created. The caller must not modify it.
func (n *Node) decodeState(doc meta.Entry) (*placement.State, error) {
	if routes := n.router.Routes(); routes.Version == doc.Version && routes.LearnedUntil == 0 {
		return routes.State, nil
	}
	return placement.Decode(doc.Value)
}

// Reports returns the cached report of each member. A member that has not responded since the given
// monotonic time is marked Unheard.
func (n *Node) reports(s *placement.State) placement.Reports {
	r := placement.Reports{}
	now := n.cfg.Clock.Mono()
	for _, id := range s.Members() {
		seen, ok := n.sights.get(id)
		switch {
		case id == n.identity.Node():
			r[id] = n.ownReport(false)
		case ok && seen.at >= n.controlling:
			report := seen.sight.report(now)
			report.Age = now - seen.at
			r[id] = report
		default:
			r[id] = placement.NodeReport{Age: now - n.controlling, Unheard: true}
		}
	}
	return r
}

var errHeir = errors.New("the target node is shutting down or unreachable")

// transferRequest asks the leader of a partition to transfer its leadership. It is JSON.
type transferOrder struct {
	Range uint32 `json:"range"`
	To    string `json:"to"`
}

// TransferLeader asks node from to transfer its leadership of a partition to node to.
func (n *Node) order(ctx context.Context, node string, o transferOrder) error {
	body, err := json.Marshal(o)
	if err != nil {
		return err
	}
	_, err = n.hub.Call(ctx, node, rpc.TransferLeader, body)
	return err
}

func (n *Node) handleTransfer(ctx context.Context, body []byte) ([]byte, error) {
	var o transferOrder
	if err := json.Unmarshal(body, &o); err != nil {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	r := n.Replica(o.Range)
	if r == nil || !r.Group().Status().Leader {
		return nil, rpc.Refuse(partition.ErrNotLeader)
	}
	if n.inherits(ctx, o.To) != nil {
		return nil, rpc.Refuse(errHeir)
	}
	return nil, r.Group().TransferLeadership(ctx, o.To)
}
