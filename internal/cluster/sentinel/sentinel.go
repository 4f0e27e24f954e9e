// Package sentinel chooses the node that the Sentinel ports name as the master.
//
// The choice is an entry of the meta store, so all nodes give the same answer. It is independent of the
// Raft leaders, because some libraries repeat their running writes at every switch. Every node serves
// every command, so an outdated answer is safe.
package sentinel

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

const (
	recordKey = "sentinel"
	// checkInterval is the longest time between two checks of the master.
	checkInterval = 250 * time.Millisecond
	// recoveryTime is how much later than the meta leader a master may recover from an outage of both.
	recoveryTime = time.Second
	// A caller of Await polls at awaitPoll, for at most awaitMax.
	awaitPoll = 20 * time.Millisecond
	awaitMax  = 2 * time.Second
)

// Addresses are the advertised addresses of a node. An empty host stands for the host that the client has dialed.
type Addresses struct{ Client, Sentinel string }

// Record is the entry of the meta store, in JSON.
type Record struct {
	// Master is the ID of the master. There is none unless it is a key of Nodes.
	Master string
	// Nodes has the members with a Sentinel port, by ID. Each writes its own element.
	Nodes map[string]Addresses
}

// MasterAddr returns the master's address for clients, or "".
func (r *Record) MasterAddr() string { return r.Nodes[r.Master].Client }

// fitness is how well a node suits as the master. Nodes exchange the values.
type fitness int

const (
	unfit      fitness = iota // It starts, stops or is out of contact.
	lastResort                // It is drained, or its disk is full.
	fit
)

// Late copy: it only reads.
var fitnessRPC = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.SentinelFitness)

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	NodeID string
	// Own is zero if this node has no Sentinel port.
	Own    Addresses
	Meta   *meta.Store
	Router *router.Router
	Status *nodestatus.Monitor
	Logger zerolog.Logger
	// Serving reports whether the node admits clients and is in contact with its cluster.
	Serving func() bool
	// OnSwitch receives the old and the new address of the master. It must not block.
	OnSwitch func(from, to string)
	// HasSubscribers reports whether a client subscribes at the Sentinel port. It is nil without that port.
	HasSubscribers func() bool
	// PauseWrites calls switchMaster and waits for switchTime, while no repeatable write runs. It is nil without a Sentinel port.
	PauseWrites func(ctx context.Context, switchMaster func(context.Context), switchTime time.Duration)
}

// Service runs on every node, because a node without a Sentinel port can lead the meta group.
type Service struct {
	endpoint *rpc.Endpoint
	deps     Deps
	current  atomic.Pointer[Record] // nil while the local replica may be outdated
	stopping atomic.Bool
	// yielded is set once this node, as a last resort, has tried to name a successor.
	yielded atomic.Bool
	// handingOver has an element during a handover.
	handingOver chan struct{}
	// announced is the last address of a master that Run has seen.
	announced string
	// caughtUp is when Run last brought the local replica up to date.
	caughtUp time.Time
}

// New returns a Service and registers its RPC handlers. Only Start may be called next.
func New(endpoint *rpc.Endpoint) *Service {
	s := &Service{endpoint: endpoint, handingOver: make(chan struct{}, 1)}
	fitnessRPC.Handle(endpoint, func(context.Context, rpc.Empty) (rpc.Uint, error) { return rpc.Uint(s.reportedFitness()), nil })
	subscribersRPC.Handle(endpoint, func(context.Context, rpc.Empty) (rpc.Uint, error) { return s.reportedSubscribers(), nil })
	return s
}

// Start connects the service to its node. The caller must call Run.
func (s *Service) Start(deps Deps) { s.deps = deps }

// Run follows the record until ctx ends. On the meta leader, it also replaces the master.
func (s *Service) Run(ctx context.Context) {
	var yielding sync.WaitGroup
	defer yielding.Wait()
	for ctx.Err() == nil {
		changed := s.deps.Meta.Changed()
		var due <-chan time.Time
		if r, _, err := s.local(); err != nil || len(r.Nodes) > 0 || s.deps.Own != (Addresses{}) {
			due = time.After(checkInterval)
			if err := s.step(ctx); err != nil {
				s.deps.Logger.Debug().Err(err).Msg("cannot update the Sentinel record; retrying")
			}
			s.yieldIfDue(ctx, &yielding)
		}
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
		}
	}
}

// step makes at most one change to the record.
func (s *Service) step(ctx context.Context) error {
	d := &s.deps
	if !d.Serving() {
		s.current.Store(nil)
		return nil
	}
	if s.current.Load() == nil {
		if err := d.Meta.CatchUp(ctx, recordKey); err != nil {
			return err
		}
		s.caughtUp = time.Now()
	}
	r, version, err := s.local()
	if err != nil {
		return err
	}
	if r.Nodes[d.NodeID] != d.Own && slices.Contains(d.Router.State().Members(), d.NodeID) {
		r.Nodes[d.NodeID] = d.Own
		return s.write(ctx, r, version)
	}
	s.publish(r)
	if d.Router.KnownLeader(fsm.Meta) != d.NodeID || r.MasterAddr() != "" && time.Since(s.caughtUp) < recoveryTime {
		return nil
	}
	successor := s.fitterNode(ctx, r, s.masterFitness(ctx, r))
	if successor == "" {
		return nil
	}
	r.Master = successor
	return s.write(ctx, r, version)
}

// local returns the record in the local replica. It omits former members, so the next write removes them.
func (s *Service) local() (r Record, version uint64, err error) {
	r.Nodes = map[string]Addresses{}
	entry, found, err := s.deps.Meta.LocalGet(recordKey)
	if err != nil || !found {
		return r, 0, err
	}
	state, _, err := s.deps.Meta.LocalState()
	if err != nil || state == nil {
		return r, 0, err
	}
	err = json.Unmarshal(entry.Value, &r)
	members := state.Members()
	maps.DeleteFunc(r.Nodes, func(id string, a Addresses) bool { return a == Addresses{} || !slices.Contains(members, id) })
	return r, entry.Version, err
}

func (s *Service) write(ctx context.Context, r Record, version uint64) error {
	value, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if _, err := s.deps.Meta.Put(ctx, recordKey, value, version); err != nil {
		return err
	}
	// The followers of an idle group learn of a commit only after up to a second. A repetition fails on
	// its version, but its log entry carries the commit index to them.
	_, _ = s.deps.Meta.Put(ctx, recordKey, value, version)
	return nil
}

// publish makes r the answer of this node, and announces a switch.
func (s *Service) publish(r Record) {
	s.current.Store(&r)
	addr := r.MasterAddr()
	if addr == "" || addr == s.announced {
		return
	}
	s.deps.Logger.Info().Str("node", s.deps.Router.State().DisplayName(r.Master)).Str("address", addr).Msg("the Sentinel ports name a master")
	if s.announced != "" {
		s.deps.OnSwitch(s.announced, addr)
	}
	s.announced = addr
}

func (s *Service) fitness() fitness {
	d := &s.deps
	if s.current.Load() == nil || s.stopping.Load() || !d.Serving() { // Before Start, current is nil.
		return unfit
	}
	self := d.Router.State().Node(d.NodeID)
	if self == nil || self.Status != placement.Active || d.Status.Condition(d.NodeID).DiskFull {
		return lastResort
	}
	return fit
}

// ask returns the fitness of a node. Polls are not enough, because a node can answer them while its own calls fail.
func (s *Service) ask(ctx context.Context, node string) (fitness, error) {
	if node == s.deps.NodeID {
		return s.reportedFitness(), nil
	}
	resp, err := fitnessRPC.CallWithin(ctx, s.endpoint, node, nodestatus.PollTimeout, rpc.Empty{})
	return fitness(resp), err
}

// masterFitness judges the master. One lost call does not make it unfit, and neither do polls that failed while this
// node was cut off.
func (s *Service) masterFitness(ctx context.Context, r Record) fitness {
	if r.MasterAddr() == "" {
		return unfit
	}
	f, err := s.ask(ctx, r.Master)
	if err != nil && !s.deps.Status.Unreachable(r.Master) {
		return fit
	}
	return f
}

// fitterNode returns the fittest node that is fitter than the master, or "". It prefers the meta leader, which allocates
// the timestamps.
func (s *Service) fitterNode(ctx context.Context, r Record, master fitness) (node string) {
	candidates := slices.Sorted(maps.Keys(r.Nodes))
	if i := slices.Index(candidates, s.deps.Router.KnownLeader(fsm.Meta)); i > 0 {
		candidates[0], candidates[i] = candidates[i], candidates[0]
	}
	best := master
	for _, id := range candidates {
		if best == fit || id == r.Master || s.deps.Status.Unreachable(id) {
			continue
		}
		if f, _ := s.ask(ctx, id); f > best {
			node, best = id, f
		}
	}
	return node
}

// Await returns a current record with a master, or nil if this node does not get one soon. The caller must not modify it.
func (s *Service) Await(ctx context.Context) *Record {
	for deadline := time.Now().Add(awaitMax); ; {
		if r := s.current.Load(); r != nil && r.MasterAddr() != "" {
			return r
		}
		if !time.Now().Before(deadline) || !clock.Pause(ctx, awaitPoll) {
			return nil
		}
	}
}

// IsMaster reports whether this node's Sentinel port names this node.
func (s *Service) IsMaster() bool {
	r := s.current.Load()
	return r != nil && r.Master == s.deps.NodeID
}

// MasterName returns the display name of the master according to the local replica, or "".
func (s *Service) MasterName() string {
	r, _, err := s.local()
	if err != nil || r.MasterAddr() == "" {
		return ""
	}
	return s.deps.Router.State().DisplayName(r.Master)
}
