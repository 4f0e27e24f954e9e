// Package tso implements the timestamp oracle (TSO), which gives the cluster one total order of
// timestamps. The leader of the meta group allocates them, and every other node requests them from
// that leader. A timestamp is greater than every timestamp that any node returned before the
// request for it began. See docs/internals/tso.md.
package tso

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Defaults of Config.
const (
	DefaultBoundAhead = 3 * time.Second
	DefaultMaxJump    = 366 * 24 * time.Hour
)

// Config holds the settings of a Service.
type Config struct {
	NodeID string
	// BoundAhead is how far the replicated bound is set ahead of the last allocated timestamp. It
	// is also the most by which a change of leader advances the timestamps.
	BoundAhead time.Duration
	// MaxJump is how far the wall clock of a new leader may be ahead of the bound. A greater
	// distance is a fatal error.
	MaxJump time.Duration
	// KeepLeaders prevents the transfer of the meta leadership for the fast path.
	KeepLeaders bool
	// StateKey is the key of the cluster state in the meta store.
	StateKey string
}

// Routes is the part of the routing table that a Service uses.
type Routes interface {
	State() *placement.State
	KnownLeader(id uint32) string
	RemoteLeader(id uint32) string
	SetHint(id uint32, node string)
	LeaderChanged(id uint32)
	UntilLeaderChange(id uint32) context.Context
	AwaitElection(ctx context.Context, id uint32, serving func() bool)
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Clock    clock.Clock
	Logger   zerolog.Logger
	Endpoint *rpc.Endpoint
	Store    *storage.Store
	Routes   Routes
	// Replica returns the local replica of a partition, or nil.
	Replica func(id uint32) *partition.Replica
	// RevokeAt makes a node call RevokeFastPath. It reports whether a quorum has confirmed that the
	// node leads the partition.
	RevokeAt func(ctx context.Context, node string, partition uint32) bool
	// TransferMeta transfers the leadership of the meta group from this node to another.
	TransferMeta func(ctx context.Context, to string) error
	// Incarnation identifies the current process of a node; 0 means that it has not said yet. ok is
	// false if there is no status of the node.
	Incarnation func(node string) (incarnation uint64, ok bool)
	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
}

// Service is one node's part of the TSO: the oracle while the node leads the meta group, and a
// client of the leader otherwise.
type Service struct {
	cfg    Config
	deps   Deps
	ctx    context.Context
	oracle *oracle
	client client

	// stopTakeover cancels the goroutine that OnLeader starts and waits for it.
	stopTakeover func()

	// lastFetch is how long the last request to the leader took. Only fetchFromLeader uses it.
	lastFetch time.Duration
	voters    voterState

	// Only MaintainFastPath uses the following fields.

	// supported holds, for each node, the incarnation that is known to revoke the fast path.
	supported map[string]uint64
	// roundsApart counts consecutive calls in which another node led the only partition.
	roundsApart int
}

var errNoMetaReplica = errors.New("the meta replica is not open on this node")

// New returns a service and registers its RPC handlers. Its background work stops when ctx ends.
func New(ctx context.Context, cfg Config, deps Deps) *Service {
	s := &Service{cfg: cfg, deps: deps, ctx: ctx, supported: map[string]uint64{}}
	s.oracle = &oracle{clock: deps.Clock, ahead: cfg.BoundAhead, jump: cfg.MaxJump, confirm: s.confirmLeadership, raise: s.raiseBound}
	s.client.fetch = s.fetchFromLeader
	timestampsMethod.Handle(deps.Endpoint, s.handleTimestamps)
	unconfirmedMethod.Handle(deps.Endpoint, s.handleUnconfirmed)
	confirmTermMethod.Handle(deps.Endpoint, s.handleConfirmTerm)
	wallClockMethod.Handle(deps.Endpoint, s.handleWallClock)
	fastPathSupportedMethod.Handle(deps.Endpoint, func(context.Context, rpc.Empty) (rpc.Empty, error) { return rpc.Empty{}, nil })
	return s
}

// Close waits for background work. The caller must have stopped using the service.
func (s *Service) Close() {
	s.client.running.Wait()
	s.oracle.close()
}

// Next allocates n consecutive timestamps and returns the first. It does not retry.
func (s *Service) Next(ctx context.Context, n int) (op.Timestamp, error) {
	if r := s.deps.Replica(fsm.Meta); r != nil && r.Leads() {
		return s.oracle.Next(ctx, n)
	}
	return s.client.next(ctx, n)
}

// Near reports whether this node and a quorum of the meta group's voters, which includes the leader,
// are near each other, as far as this node has called them.
func (s *Service) Near() bool {
	if leader := s.deps.Routes.KnownLeader(fsm.Meta); !s.deps.Endpoint.Near(leader) {
		return false
	}
	voters, near := s.deps.Routes.State().MetaVoters, 0
	for _, id := range voters {
		if s.deps.Endpoint.Near(id) {
			near++
		}
	}
	return 2*near > len(voters)
}

// Approximate returns roughly the current timestamp without allocating it or contacting a quorum.
// It returns 0 unless this node is the TSO leader.
func (s *Service) Approximate() op.Timestamp { return s.oracle.approximate() }

// Advance makes all later timestamps greater than to. A restore calls it on a single-node cluster.
// The change is durable once the next timestamp has been allocated.
func (s *Service) Advance(to op.Timestamp) error { return s.oracle.advance(to) }

// OnLeader must be called when this node leads the meta group and has applied all earlier entries.
// The takeover runs in the background because it may wait for the leader of the only partition,
// and reads of the meta store, such as the list of unreachable nodes, must not wait for that.
func (s *Service) OnLeader(term uint64) {
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan struct{})
	s.stopTakeover = func() { cancel(); <-done }
	go func() {
		defer close(done)
		if err := s.takeOver(ctx, term); err != nil && ctx.Err() == nil {
			s.deps.OnFatal(err)
		}
	}()
}

// OnFollower must be called when the leadership ends, by the goroutine that called OnLeader.
func (s *Service) OnFollower() {
	s.stopTakeover()
	s.oracle.follow()
}

// takeOver starts the oracle as soon as no other node can allocate timestamps, unless ctx ends.
func (s *Service) takeOver(ctx context.Context, term uint64) error {
	for ctx.Err() == nil {
		bound, state, err := s.readMeta()
		if err != nil {
			return err
		}
		if s.revokeEverywhere(ctx, state) {
			defer s.deps.Routes.LeaderChanged(fsm.Meta)
			return s.oracle.lead(term, bound, s.checkedWallClock(bound))
		}
	}
	return nil
}

// readMeta reads the timestamp bound and the cluster state from the local meta replica.
func (s *Service) readMeta() (bound op.Timestamp, state *placement.State, err error) {
	snap := s.deps.Store.Snapshot()
	defer snap.Close()
	if bound, err = fsm.TimestampBound(snap); err != nil {
		return 0, nil, err
	}
	res, err := fsm.Read(snap, mvcc.Latest, &op.MetaGet{Key: []byte(s.cfg.StateKey)})
	if err != nil || !res.Found {
		return bound, &placement.State{}, err
	}
	state, err = placement.Decode(res.Value)
	return bound, state, err
}

// confirmLeadership has a quorum confirm that this node leads the meta group.
func (s *Service) confirmLeadership(ctx context.Context) error {
	r := s.deps.Replica(fsm.Meta)
	if r == nil {
		return errNoMetaReplica
	}
	return r.Group().ReadIndex(ctx)
}

// raiseBound raises the timestamp bound through the meta group's log and returns the new bound.
func (s *Service) raiseBound(ctx context.Context, until op.Timestamp) (op.Timestamp, error) {
	r := s.deps.Replica(fsm.Meta)
	if r == nil {
		return 0, errNoMetaReplica
	}
	results, err := r.Write(ctx, fsm.RequestBatch{&op.TimestampBound{Until: until}})
	if err != nil {
		return 0, err
	}
	if results[0].Status != op.OK {
		return 0, fmt.Errorf("raising the timestamp bound to %d failed with status %d", until, results[0].Status)
	}
	return results[0].TS, nil
}
