package tso

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

const ms = time.Millisecond

var errNoQuorum = errors.New("no quorum")

// shared is a value that a test changes while the services run.
type shared[T any] struct {
	mu    sync.Mutex
	value T
}

func (s *shared[T]) get() T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.value
}

func (s *shared[T]) set(value T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.value = value
}

// fixture is a set of services in virtual time, without Raft. A test sets the terms and leaders itself.
// All nodes are meta voters in term 1, there are two partitions, and the wall clocks start at noon.
type fixture struct {
	t     *testing.T
	ctx   context.Context
	nodes map[string]*fakeNode
	state *placement.State
	log   logtest.Buffer
	bound bound

	voters                      shared[[]string]
	metaLeader, partitionLeader shared[string]
}

// onFixture runs a test on nodes whose IDs are the letters of ids.
func onFixture(t *testing.T, ids string, test func(f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(noon))
		ctx, cancel := context.WithCancel(t.Context())
		f := &fixture{t: t, ctx: ctx, nodes: map[string]*fakeNode{}}
		f.state = &placement.State{Version: op.Newest, MetaVoters: strings.Split(ids, ""), Ranges: []placement.Range{{ID: 1}, {ID: 2}}}
		f.voters.set(f.state.MetaVoters)
		for _, id := range f.state.MetaVoters {
			f.state.Nodes = append(f.state.Nodes, placement.Node{ID: id, Status: placement.Active})
			f.add(id)
		}
		defer func() {
			cancel()
			for _, n := range f.nodes {
				if n.stopLeading != nil {
					n.OnFollower()
				}
				n.Close()
				n.deps.Endpoint.Close()
			}
		}()
		test(f)
	})
}

func (f *fixture) add(id string) {
	n := &fakeNode{f: f, id: id, clock: clocktest.Skew(clock.Real()), fatal: make(chan error, 1)}
	n.term.Store(1)
	e := rpc.New(fakePort{node: n}, id)
	for _, other := range f.state.MetaVoters {
		e.AddAddress(other, other)
	}
	cfg := DefaultConfig()
	cfg.NodeID = id
	n.Service = New(f.ctx, cfg, Deps{
		Clock: n.clock, Logger: zerolog.New(&f.log), Endpoint: e, Stable: &n.stable, Routes: fakeRoutes{n}, OnFatal: func(err error) { n.fatal <- err },
		RevokeAt: func(_ context.Context, node string, _ uint32) bool {
			f.nodes[node].revokeCalls.Add(1)
			return node == f.partitionLeader.get()
		},
	})
	n.local = n
	f.nodes[id] = n
}

func (f *fixture) onePartition() { f.state.Ranges = f.state.Ranges[:1] }

// in returns the timestamp that a right clock shows after d.
func (f *fixture) in(d time.Duration) op.Timestamp {
	return op.FromUnixMilli(time.Now().Add(d).UnixMilli())
}

// lead starts the oracle of a node at its wall clock, without a takeover and without background work.
func (f *fixture) lead(id string) *fakeNode {
	n := f.nodes[id]
	f.metaLeader.set(id)
	if err := leadAtBound(n.oracle, n.term.Load(), 0); err != nil {
		f.t.Fatal(err)
	}
	return n
}

// setDelays sets the round trip of the calls to some nodes.
func (f *fixture) setDelays(ids string, d time.Duration) {
	for id := range strings.SplitSeq(ids, "") {
		f.nodes[id].delay.set(d)
	}
}

func (f *fixture) setClocks(ids string, offset time.Duration) {
	for id := range strings.SplitSeq(ids, "") {
		f.nodes[id].clock.Set(offset)
	}
}

func (f *fixture) logged(message string) int { return strings.Count(f.log.String(), message) }

// timed returns the virtual time that fn takes.
func timed(fn func()) time.Duration {
	began := time.Now()
	fn()
	return time.Since(began)
}

// fakeNode is a service with its localState.
type fakeNode struct {
	*Service
	f      *fixture
	id     string
	clock  *clocktest.Skewed
	stable fakeStable
	fatal  chan error

	delay    shared[time.Duration] // The round trip of a call to this node.
	down     atomic.Bool
	received atomic.Int64 // The calls to this node.

	term        atomic.Uint64 // The highest term of the meta group that it knows.
	noQuorum    atomic.Bool
	readIndexes atomic.Int64
	revokeCalls atomic.Int64
	hintsLost   atomic.Int64

	// A test sets these fields before it starts background work.
	lacks        []uint32 // The groups without a replica.
	onGroupCall  func()   // It is called by each ReadIndex, ConfirmsTerm and Status.
	last         op.Timestamp
	partial      bool             // Its partition does not cover the whole key space.
	storedState  *placement.State // The state in its meta replica, if that differs from the routing table.
	readErr      error
	boundRefused bool
}

func (n *fakeNode) replica(id uint32) replica {
	if slices.Contains(n.lacks, id) {
		return nil
	}
	return fakeReplica{n, id}
}

func (n *fakeNode) readMeta() (op.Timestamp, *placement.State, error) {
	bound, _ := n.f.bound.raise(0)
	if n.storedState != nil {
		return bound, n.storedState, n.readErr
	}
	return bound, n.f.state, n.readErr
}

type fakeReplica struct {
	node *fakeNode
	id   uint32
}

func (r fakeReplica) Leads() bool                 { return fakeRoutes{r.node}.KnownLeader(r.id) == r.node.id }
func (r fakeReplica) Group() partition.Group      { return fakeGroup{fakeReplica: r} }
func (r fakeReplica) lastTimestamp() op.Timestamp { return r.node.last }

func (r fakeReplica) LeaderEpoch() (partition.LeaderEpoch, bool) {
	return partition.LeaderEpoch{Partition: r.id, Term: 1}, !r.node.partial
}

func (r fakeReplica) Write(_ context.Context, batch fsm.RequestBatch) ([]op.Result, error) {
	until := batch[0].(*op.TimestampBound).Until
	if r.node.boundRefused {
		return []op.Result{{Status: op.Again, TS: until}}, nil
	}
	bound, err := r.node.f.bound.raise(until)
	return []op.Result{{TS: bound}}, err
}

// fakeGroup has the methods of a group that a Service calls.
type fakeGroup struct {
	partition.Group
	fakeReplica fakeReplica
}

func (g fakeGroup) called() *fakeNode {
	n := g.fakeReplica.node
	if n.onGroupCall != nil {
		n.onGroupCall()
	}
	return n
}

func (g fakeGroup) ReadIndex(context.Context) error {
	n := g.called()
	n.readIndexes.Add(1)
	if n.noQuorum.Load() {
		return errNoQuorum
	}
	return nil
}

func (g fakeGroup) ConfirmsTerm(term uint64) bool { return g.called().term.Load() <= term }

// QuorumWith returns the term together with an error, so that a caller that ignores the error is caught.
func (g fakeGroup) QuorumWith(voter string) (term uint64, quorum bool, err error) {
	n := g.fakeReplica.node
	if !g.fakeReplica.Leads() {
		err = errNotLeader
	}
	voters := n.f.voters.get()
	return n.term.Load(), len(voters) <= 3 && slices.Contains(voters, voter), err
}

func (g fakeGroup) Status() raftgroup.Status {
	n := g.called()
	status := raftgroup.Status{Term: n.term.Load(), Ready: g.fakeReplica.Leads()}
	for _, id := range n.f.state.Members() {
		status.Peers = append(status.Peers, raftgroup.Peer{ID: id, Voter: slices.Contains(n.f.voters.get(), id)})
	}
	return status
}

type fakeRoutes struct{ node *fakeNode }

func (r fakeRoutes) State() *placement.State                            { return r.node.f.state }
func (r fakeRoutes) ForgetHint(uint32, string)                          { r.node.hintsLost.Add(1) }
func (r fakeRoutes) LeaderChanged(uint32)                               {}
func (r fakeRoutes) UntilLeaderChange(uint32) context.Context           { return context.Background() }
func (r fakeRoutes) AwaitElection(context.Context, uint32, func() bool) {}

func (r fakeRoutes) KnownLeader(id uint32) string {
	if id == fsm.Meta {
		return r.node.f.metaLeader.get()
	}
	return r.node.f.partitionLeader.get()
}

func (r fakeRoutes) RemoteLeader(id uint32) string {
	if leader := r.KnownLeader(id); leader != r.node.id {
		return leader
	}
	return ""
}

// fakePort is the network of a node.
type fakePort struct {
	raftgroup.Network
	node *fakeNode
}

func (p fakePort) LocalAddr() string { return p.node.id }

func (p fakePort) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	to := p.node.f.nodes[addr]
	to.received.Add(1)
	oneWay := to.delay.get() / 2
	if to.down.Load() || oneWay > 0 && !clock.Pause(ctx, oneWay) {
		return nil, raftgroup.ErrUnreachable
	}
	response, err := to.deps.Endpoint.HandleCall(ctx, request)
	if oneWay > 0 && !clock.Pause(ctx, oneWay) {
		return nil, raftgroup.ErrUnreachable
	}
	return response, err
}

// fakeStable stores one value.
type fakeStable struct {
	value []byte
	err   error
}

func (s *fakeStable) Get([]byte) ([]byte, error) { return s.value, nil }

func (s *fakeStable) Set(_, value []byte) error {
	if s.err == nil {
		s.value = value
	}
	return s.err
}
