// Package tso implements the timestamp oracle (TSO), which gives the cluster one total order of
// timestamps. The leader of the meta group allocates them, and every other node requests them from
// that leader. A timestamp is greater than every timestamp that any node returned before the
// request for it began. See docs/internals/tso.md.
package tso

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

// DefaultBoundAhead is the default of Config.BoundAhead.
const DefaultBoundAhead = 3 * time.Second

// slowBoundAhead is the distance up to which the bound moves ahead while the disks are slow.
const slowBoundAhead = 2 * DefaultBoundAhead

// DefaultConfig returns the defaults of the fields that are settings.
func DefaultConfig() Config {
	return Config{BoundAhead: DefaultBoundAhead, MaxJump: 366 * 24 * time.Hour}
}

// Config holds the settings of a Service.
type Config struct {
	NodeID string
	// BoundAhead is how far the replicated bound is set ahead of the last allocated timestamp. It
	// is also how long a new leader waits if it cannot learn the last timestamp of the previous one.
	BoundAhead time.Duration
	// MaxJump is how far the wall clocks may be ahead of the bound. A running leader does not follow
	// them any further, and for a new leader a greater distance is a fatal error.
	MaxJump time.Duration
	// StateKey is the key of the cluster state in the meta store.
	StateKey string
}

// Routes is the part of the routing table that a Service uses.
type Routes interface {
	State() *placement.State
	KnownLeader(id uint32) string
	RemoteLeader(id uint32) string
	ForgetHint(id uint32, node string)
	LeaderChanged(id uint32)
	UntilLeaderChange(id uint32) context.Context
	AwaitElection(ctx context.Context, id uint32, serving func() bool)
}

// Stable stores values durably on this node.
type Stable interface {
	Get(key []byte) ([]byte, error)
	Set(key, value []byte) error
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Clock    clock.Clock
	Logger   zerolog.Logger
	Endpoint *rpc.Endpoint
	Store    *storage.Store
	Stable   Stable
	Routes   Routes
	// Replica returns the local replica of a partition, or nil.
	Replica func(id uint32) *partition.Replica
	// RevokeAt makes a node call RevokeFastPath. It reports whether a quorum has confirmed that the
	// node leads the partition.
	RevokeAt func(ctx context.Context, node string, partition uint32) bool
	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
}

// Service is one node's part of the TSO: the oracle while the node leads the meta group, and a
// client of the leader otherwise.
type Service struct {
	cfg         Config
	deps        Deps
	local       localState
	ctx         context.Context
	oracle      *oracle
	client      client
	witness     *witness
	reservation reservation
	lastPoll    pollMemory
	// calls counts the RPCs that may outlast the poll that made them.
	calls sync.WaitGroup
	// jumpErrors limits the log messages about wall clocks beyond Config.MaxJump.
	jumpErrors rate.Sometimes

	// stopLeading cancels the goroutines that OnLeader starts and waits for them.
	stopLeading func()

	// lastFetch is how long the last request to the leader took.
	lastFetch atomic.Int64
	voters    voterMemory
}

var errNoMetaReplica = errors.New("the meta replica is not open on this node")

// New returns a service and registers its RPC handlers. Its background work stops when ctx ends.
func New(ctx context.Context, cfg Config, deps Deps) *Service {
	s := &Service{
		cfg: cfg, deps: deps, ctx: ctx, witness: newWitness(deps.Clock), reservation: reservation{wanted: make(chan struct{}, 1)},
		jumpErrors: rate.Sometimes{Interval: time.Minute}, local: nodeState{deps.Store, cfg.StateKey, deps.Replica},
	}
	s.oracle = &oracle{
		clock: deps.Clock, jump: cfg.MaxJump, confirm: s.confirmLeadership, raise: s.raiseBound,
		witness: s.witness, pollWanted: make(chan struct{}, 1),
	}
	s.client = client{fetch: s.fetchFromLeader, spacing: s.fetchSpacing, slots: make(chan struct{}, fetchesMax)}
	s.client.running = workerpool.NewFuncs(ctx)
	timestampsMethod.Handle(deps.Endpoint, s.handleTimestamps)
	unconfirmedMethod.Handle(deps.Endpoint, s.handleUnconfirmed)
	confirmTermMethod.Handle(deps.Endpoint, s.handleConfirmTerm)
	queryWitnessMethod.Handle(deps.Endpoint, s.handleQueryWitness)
	syncWitnessMethod.Handle(deps.Endpoint, s.handleSyncWitness)
	wallClockMethod.Handle(deps.Endpoint, s.handleWallClock)
	return s
}

// Run does the background work of every node until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { s.completeWitness(ctx) })
	s.watchOffset(ctx)
	running.Wait()
}

// Close waits for background work, and stores the last timestamp for the next start.
// The caller must have stopped using the service.
func (s *Service) Close() {
	s.client.running.Wait()
	s.oracle.close()
	s.calls.Wait()
	s.save()
}

// Next allocates n consecutive timestamps and returns the first. It does not retry.
func (s *Service) Next(ctx context.Context, n int) (op.Timestamp, error) {
	first, _, err := s.NextForEntry(ctx, n, &guard.Notice{})
	return first, err
}

// NextForEntry is Next for a log entry; see partition.TimestampSource.
func (s *Service) NextForEntry(ctx context.Context, n int, notice *guard.Notice) (op.Timestamp, guard.Answers, error) {
	if r := s.local.replica(fsm.Meta); r == nil || !r.Leads() {
		return s.client.next(ctx, n, notice)
	}
	g, err := s.oracle.next(ctx, &request{uint64(n), *notice})
	return g.first, notice.Answers(g.latest), err
}

// Near reports whether this node and a quorum of the meta group's voters, which includes the leader,
// are near each other, as far as this node has called them.
func (s *Service) Near() bool {
	if leader := s.deps.Routes.KnownLeader(fsm.Meta); !s.deps.Endpoint.Near(leader, 0) {
		return false
	}
	voters, near := s.deps.Routes.State().MetaVoters, 0
	for _, id := range voters {
		if s.deps.Endpoint.Near(id, 0) {
			near++
		}
	}
	return 2*near > len(voters)
}

// Approximate returns roughly the current timestamp without allocating it or contacting a quorum.
// It returns 0 unless this node is the TSO leader.
func (s *Service) Approximate() op.Timestamp { return s.oracle.approximate() }

// advanceWaitMax limits the wait in Advance.
const advanceWaitMax = 15 * time.Second

// Advance makes all later timestamps greater than to. It first waits for cluster time to get there,
// because a jump expires keys early. It waits for at most advanceWaitMax, and not at all if that would
// hardly shorten the jump. A restore calls it on a single-node cluster.
// The change is durable once the next timestamp has been allocated.
func (s *Service) Advance(ctx context.Context, to op.Timestamp) error {
	now, err := s.oracle.Next(ctx, 1)
	if err != nil {
		return err
	}
	jump := timeOf(to) - timeOf(now)
	if jump < 10*advanceWaitMax && !clock.Pause(ctx, min(jump, advanceWaitMax)) {
		return ctx.Err()
	}
	return s.oracle.advance(to)
}

// reach returns how far ahead the oracle should set the bound. In a cluster where no witness outlasts
// a crash of the leader, the next leader always waits for the bound. The least distance is then a third of
// Config.BoundAhead, but that does not take it below a second.
func (s *Service) reach() reach {
	state, r := s.deps.Routes.State(), reach{least: s.cfg.BoundAhead, most: s.boundAheadMax()}
	if len(state.MetaVoters) <= 1 {
		r.least = max(r.least/3, min(r.least, time.Second))
	}
	return r
}

// boundAheadMax returns the greatest distance of a bound, also if another node has set it with the default settings.
func (s *Service) boundAheadMax() time.Duration { return max(s.cfg.BoundAhead, slowBoundAhead) }

// maintainBound keeps the bound ahead of cluster time until ctx ends.
func (s *Service) maintainBound(ctx context.Context) {
	for {
		r := s.reach()
		s.oracle.maintain(r)
		if !clock.Pause(ctx, r.least/4) {
			return
		}
	}
}

// confirmLeadership has a quorum confirm that this node leads the meta group.
func (s *Service) confirmLeadership(ctx context.Context) error {
	r := s.local.replica(fsm.Meta)
	if r == nil {
		return errNoMetaReplica
	}
	return r.Group().ReadIndex(ctx)
}

// raiseBound raises the timestamp bound through the meta group's log and returns the new bound.
func (s *Service) raiseBound(until op.Timestamp) (op.Timestamp, error) {
	ctx, cancel := context.WithTimeout(s.ctx, s.boundAheadMax())
	defer cancel()
	r := s.local.replica(fsm.Meta)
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
