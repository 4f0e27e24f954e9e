// Package operator implements the NODE, PARTITION and CLUSTER requests.
//
// A request for a change is validated against the nodes' current status and written to the cluster
// state. Package controller then executes it.
package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/controller"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/raftgroup"
)

// Config configures a Service and connects it to the rest of the node.
type Config struct {
	Self           placement.Node
	Limits         placement.Limits
	RequestTimeout time.Duration

	Endpoint *rpc.Endpoint
	Router   *router.Router
	Meta     *meta.Store
	Store    *storage.Store
	Upgrade  *upgrade.Service
	Checker  *consistency.Checker
	Status   *nodestatus.Monitor
}

// Service handles the requests of operators. Its methods accept any node name that Overview.Find
// does, but Drain and Leave only those of Overview.FindStrictly.
type Service struct {
	cfg Config
	// leadersDue returns the time from which AwaitLeaders no longer waits. Its first call sets that time.
	leadersDue func() time.Time
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, leadersDue: sync.OnceValue(func() time.Time { return time.Now().Add(leadersWait) })}
}

// Save checkpoints this node's store, so that its current state survives a power failure.
func (s *Service) Save(context.Context) error {
	if s.cfg.Store.CheckSpace() != nil {
		return fmt.Errorf("%w: the disk is too full to flush the store; free disk space and retry", router.ErrTryAgain)
	}
	return s.cfg.Store.Checkpoint(nil)
}

// Drain moves the leaderships off a node, and then the replicas that other nodes can take. With off
// set, it makes a draining or leaving node active again.
func (s *Service) Drain(ctx context.Context, node string, off bool) error {
	if off {
		return s.setStatus(ctx, node, placement.Active)
	}
	return s.setStatus(ctx, node, placement.Draining)
}

// Leave drains a node and then removes it from the cluster permanently.
func (s *Service) Leave(ctx context.Context, node string) error {
	return s.setStatus(ctx, node, placement.Leaving)
}

func (s *Service) setStatus(ctx context.Context, node string, status placement.NodeStatus) error {
	_, err := s.edit(ctx, func(o *Overview) (*placement.State, error) {
		at, err := o.FindStrictly(node)
		switch {
		case err != nil:
			return nil, err
		case at.Status == status || at.Status == placement.Left && status == placement.Leaving:
			return o.State, nil
		case at.Status == placement.Leaving && status == placement.Draining:
			return nil, refused("the node is already leaving, which includes draining; use NODE DRAIN ... OFF to keep it")
		}
		if status != placement.Active {
			if err := o.CanLeave(at.ID); err != nil {
				return nil, err
			}
		}
		next := o.State.Clone()
		return next, refusal(next.SetStatus(at.ID, status))
	})
	return err
}

var errNoPartition = refused("there is no such partition; PARTITION LIST shows them")

func errLeaderless(id uint32) error {
	return fmt.Errorf("%w: partition %d has no leader", router.ErrTryAgain, id)
}

func errMoving(id uint32) error {
	return fmt.Errorf("%w: the replicas of partition %d are being moved; see PARTITION INFO", router.ErrTryAgain, id)
}

// refusal converts an error of package placement into ErrRefused or router.ErrTryAgain.
func refusal(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, placement.ErrBusy):
		return fmt.Errorf("%w: %w; see PARTITION INFO", router.ErrTryAgain, err)
	}
	return refused("%s", strings.TrimPrefix(err.Error(), "placement: "))
}

// begin adds the decision that fn fills in to the cluster state, and returns the state's version.
func (s *Service) begin(ctx context.Context, kind placement.DecisionKind, fn func(*Overview, *placement.Decision) error) (uint64, error) {
	now, err := s.cfg.Router.Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	return s.edit(ctx, func(o *Overview) (*placement.State, error) {
		decision := placement.Decision{Kind: kind}
		if err := fn(o, &decision); err != nil {
			return nil, err
		}
		next, err := placement.Apply(o.State, []placement.Decision{decision}, now)
		return next, refusal(err)
	})
}

// edit writes the cluster state that fn derives from an overview, and returns its version.
// It retries on a version conflict. To change nothing, fn returns the overview's state.
func (s *Service) edit(ctx context.Context, fn func(o *Overview) (*placement.State, error)) (version uint64, err error) {
	for {
		o, err := s.Overview(ctx)
		if err != nil {
			return 0, err
		}
		next, err := fn(o)
		if err != nil || next == o.State {
			return o.Version, err
		}
		if err := next.Validate(); err != nil {
			return 0, refusal(err)
		}
		if version, err = s.cfg.Meta.Put(ctx, meta.StateKey, next.Encode(), o.Version); !errors.Is(err, meta.ErrVersion) {
			return version, err
		}
	}
}

// Lead transfers the leadership of a partition or of the meta group to one of its voters, unless
// that has a worse rank than the leader. The controller may move it again later.
func (s *Service) Lead(ctx context.Context, id uint32, node string) error {
	o, err := s.Overview(ctx)
	if err != nil {
		return err
	}
	to, err := o.Find(node)
	if err != nil {
		return err
	}
	controller.PauseBalancing(ctx, s.cfg.Endpoint, s.cfg.Router.KnownLeader(fsm.Meta))
	leader, report := o.Leader(id)
	switch {
	case id != fsm.Meta && o.State.FindRange(id) == nil:
		return errNoPartition
	case leader == "":
		return errLeaderless(id)
	case leader == to.ID:
		return nil
	case !slices.ContainsFunc(report.Members, func(m placement.Member) bool { return m.ID == to.ID && m.Voter }):
		return refused("node %s has no voting replica of partition %d; use PARTITION MOVE first", o.DisplayName(to.ID), id)
	case !o.Live(to.ID):
		return refused("node %s is unreachable", o.DisplayName(to.ID))
	}
	err = controller.TransferLeader(ctx, s.cfg.Endpoint, report, leader, to.ID)
	switch {
	case errors.Is(err, raftgroup.ErrUnreachable):
		return fmt.Errorf("%w: the leadership transfer failed: %w", router.ErrTryAgain, err)
	case err != nil:
		return fmt.Errorf("%w: the leadership transfer has not finished; see PARTITION INFO: %s", router.ErrUncertain, router.Cause(err))
	}
	return nil
}

// Move moves a partition's replica between nodes. The new replica is added before the old one is
// removed.
func (s *Service) Move(ctx context.Context, id uint32, from, to string) error {
	_, err := s.begin(ctx, placement.SetReplicas, func(o *Overview, decision *placement.Decision) error {
		source, err := o.Find(from)
		if err != nil {
			return err
		}
		target, err := o.Find(to)
		if err != nil {
			return err
		}
		decision.Range, decision.From, decision.To = id, source.ID, target.ID
		return o.checkMove(id, source, target)
	})
	return err
}

// SetReplication sets a partition's replication factor; 0 selects the cluster's. Replicas are added
// or removed one at a time.
func (s *Service) SetReplication(ctx context.Context, id uint32, replicas int) error {
	_, err := s.edit(ctx, func(o *Overview) (*placement.State, error) {
		switch r := o.State.FindRange(id); {
		case id == fsm.Meta:
			return nil, refused("the voters of the meta group are placed automatically")
		case r == nil:
			return nil, errNoPartition
		case r.Replication == replicas:
			return o.State, nil
		}
		next := o.State.Clone()
		return next, refusal(next.SetReplication(id, replicas))
	})
	return err
}

// SetReplicationFactor sets the number of replicas of every partition, and of the meta group if it is
// above five. A new factor replaces the counts of SetReplication.
func (s *Service) SetReplicationFactor(ctx context.Context, replicas int) error {
	return s.cfg.Meta.UpdateState(ctx, func(state *placement.State) error {
		if state.Replication == replicas {
			return meta.ErrNoChange
		}
		state.Replication = replicas
		for i := range state.Ranges {
			state.Ranges[i].Replication = 0
		}
		return nil
	})
}

// SetLeaderZones sets the zones that should hold all leaderships, best first. With none, all zones are equal.
func (s *Service) SetLeaderZones(ctx context.Context, zones []string) error {
	return s.cfg.Meta.UpdateState(ctx, func(state *placement.State) error {
		if slices.Equal(state.LeaderZones, zones) {
			return meta.ErrNoChange
		}
		state.LeaderZones = zones
		return nil
	})
}

// checkMove returns the reason why a replica cannot move, or nil.
func (o *Overview) checkMove(id uint32, from, to *placement.Node) error {
	r := o.State.FindRange(id)
	leader, report := o.Leader(id)
	switch {
	case id == fsm.Meta:
		return refused("the voters of the meta group are placed automatically; use NODE DRAIN to move one off a node")
	case r == nil:
		return errNoPartition
	case !slices.Contains(r.Replicas, from.ID):
		return refused("node %s has no replica of partition %d", o.DisplayName(from.ID), id)
	case slices.Contains(r.Replicas, to.ID):
		return refused("node %s already has a replica of partition %d", o.DisplayName(to.ID), id)
	case to.Status != placement.Active:
		return refused("node %s is %s and accepts no replicas", o.DisplayName(to.ID), to.Status)
	case !o.Live(to.ID):
		return refused("node %s is unreachable", o.DisplayName(to.ID))
	case leader == "":
		return errLeaderless(id)
	}
	live, voters := 0, 0
	for _, m := range report.Members {
		switch {
		case !slices.Contains(r.Replicas, m.ID) || !m.Voter:
			return errMoving(id)
		case m.ID != from.ID:
			voters++
			if o.Live(m.ID) {
				live++
			}
		}
	}
	if voters+1 < len(r.Replicas) {
		return errMoving(id)
	}
	if 2*(live+1) <= voters+1 {
		return refused("partition %d would have only %d of %d replicas live; restart the other nodes first", id, live+1, voters+1)
	}
	return nil
}
