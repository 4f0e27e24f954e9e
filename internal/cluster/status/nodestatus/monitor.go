// Package nodestatus exchanges status reports between nodes: which replicas a node has, how far
// they have applied their logs, and their size and load. A report also says whether the node's disk is
// full or slow, and whether the node has recently failed as a leader.
//
// A partition leader polls its members once a second to learn which are live and caught up. The
// meta leader polls every node to get the planner's input. Every node also surveys the cluster: it
// fetches the meta leader's Summary and polls a bounded number of nodes, to learn the state of all
// groups, their leaders, and which nodes are unreachable. A response holds only the changes since
// the last one, so idle replicas cost nothing.
//
// The meta leader also fetches each node's placement.Workload, at a longer interval.
//
// A status is a hint. Each decision based on it is checked again where it is executed, and no result
// of a read or write depends on it.
package nodestatus

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// PollInterval is the time between status polls, and PollTimeout bounds one round of them.
const (
	PollInterval = time.Second
	PollTimeout  = time.Second
	// liveFor is how long a node counts as live after a successful poll.
	liveFor = 3 * time.Second
	// unreachableAfter is the number of consecutive failed polls after which a node is unreachable.
	unreachableAfter = 2
)

// Replicas gives access to this node's open replicas.
type Replicas interface {
	Get(id uint32) *partition.Replica
	All() []*partition.Replica
}

// Config configures a Monitor and connects it to the rest of the node.
type Config struct {
	NodeID string
	Clock  clock.Clock
	Limits placement.Limits
	// ElectionTimeout is also the shortest time without progress that counts as a stall.
	ElectionTimeout time.Duration
	// CPU returns the times for which the threads of the process have run and have waited for a core, and the number
	// of cores that it may use. If it is nil, the node neither reports nor fetches workloads.
	CPU func() (used, waited time.Duration, cores int)
	// RoutingClients reports whether a client that routes by key has made a request since the previous call.
	// It may be nil.
	RoutingClients func() bool
	// LeaderWork returns the total times for which entries have waited for the node's link, and for which long scripts and
	// reads have used a core. It is required with CPU.
	LeaderWork func() (sending, computing time.Duration)

	Endpoint *rpc.Endpoint
	Store    *storage.Store
	Log      *wal.Log
	Replicas Replicas
	Router   *router.Router
	Disk     interface {
		Free() (bytes uint64, measured bool)
		Low() bool
	}
}

// Monitor reports this node's status and caches the status of other nodes.
type Monitor struct {
	cfg           Config
	cache         statusCache
	local         localStatus
	history       history
	summary       atomic.Pointer[Summary] // the last that was fetched; nil before the first
	source        summarySource
	sizes         atomic.Pointer[map[uint32]rangeSize]
	used          atomic.Uint64 // bytes in the store and the log
	utilization   utilizationMeter
	syncs         syncMeter
	leaderships   leaderships
	penalty       penalty
	sampler       sampler
	workloads     atomic.Pointer[map[string]*placement.Workload] // by node ID; only on the meta leader
	pollRequested chan struct{}
	// quorumRoundTrip is the last peerTimes.quorumRoundTrip, as a time.Duration.
	quorumRoundTrip atomic.Int64
}

// New returns a Monitor and registers its RPC handler.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, pollRequested: make(chan struct{}, 1)}
	m.local.incarnation = uint64(cfg.Clock.Wall().UnixNano())
	m.local.replicas = map[uint32]*localReplica{}
	statusRPC.Handle(cfg.Endpoint, m.handleStatus)
	summaryRPC.Handle(cfg.Endpoint, m.handleSummary)
	if cfg.CPU != nil {
		workloadRPC.Handle(cfg.Endpoint, m.handleWorkload)
	}
	return m
}

// Peers returns the IDs of the other members. It does not block.
func (m *Monitor) Peers() []string {
	return slices.DeleteFunc(m.cfg.Router.State().Members(), func(id string) bool { return id == m.cfg.NodeID })
}

// Run estimates partition sizes, measures the workload and the disk, and surveys the other nodes until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { m.survey(ctx) })
	wg.Go(func() { m.watchWorkloads(ctx) })
	wg.Go(func() { m.watchSyncs(ctx) })
	for ok := true; ok; ok = clock.Pause(ctx, sizesInterval) {
		m.updateSizes()
	}
	wg.Wait()
}

// RequestPoll asks for a poll before the next interval. A new leader needs one, because its members
// count as down until they have been polled.
func (m *Monitor) RequestPoll() { notify.Send(m.pollRequested) }

// PollRequested returns the channel that RequestPoll signals. The caller of PollMembers waits on
// it.
func (m *Monitor) PollRequested() <-chan struct{} { return m.pollRequested }

// PollMembers concurrently polls the members of every group that this node leads. The meta leader
// polls all nodes.
func (m *Monitor) PollMembers(ctx context.Context) {
	nodes, all := m.polledNodes()
	silent := CallEach(ctx, nodes, m.Poll)
	if all && ctx.Err() == nil {
		m.source.polledAll(m.cfg.Clock.Mono(), silent)
	}
}

// CallEach runs call concurrently for each node, with a deadline of PollTimeout. It returns the nodes
// for which call has reported no response.
func CallEach(ctx context.Context, nodes []string, call func(ctx context.Context, node string) bool) (silent []string) {
	ctx, cancel := context.WithTimeout(ctx, PollTimeout)
	defer cancel()
	responded := taskgroup.Map(nodes, func(node string) bool { return call(ctx, node) })
	for i, node := range nodes {
		if !responded[i] {
			silent = append(silent, node)
		}
	}
	return silent
}

// Poll updates the cached status of a node, and reports whether the node responded.
func (m *Monitor) Poll(ctx context.Context, node string) bool {
	began, status := m.cfg.Clock.Mono(), m.cache.of(node)
	err := m.fetch(ctx, node, status)
	if err == nil {
		m.cache.put(node, status, began)
	}
	return err == nil
}

// LastSeen returns the time since another node last responded to a poll by this node or, according
// to a Summary, by the meta leader. ok is false if it never has.
func (m *Monitor) LastSeen(node string) (ago time.Duration, ok bool) {
	seen, polled := m.cache.get(node)
	return m.cfg.Clock.Mono() - max(seen.at, seen.reported), polled || seen.reported > 0
}

// silence returns the time since a node last responded or, if it never has, for which its polls have failed.
func (m *Monitor) silence(node string) time.Duration {
	if ago, ok := m.LastSeen(node); ok {
		return ago
	}
	seen, _ := m.cache.get(node)
	return time.Duration(seen.failures) * PollInterval
}

// Dead reports whether another node has been silent for so long that the planner replaces its replicas.
func (m *Monitor) Dead(node string) bool { return m.silence(node) >= m.cfg.Limits.DeadAfter }

// Unreachable reports whether a node has stopped responding to this node's own polls. The placement of
// replicas does not depend on the result.
func (m *Monitor) Unreachable(node string) bool {
	seen, _ := m.cache.get(node)
	return seen.failures >= unreachableAfter
}

// Invalidate drops the cached report of a node's replica and requests an immediate poll.
func (m *Monitor) Invalidate(node string, id uint32) {
	m.cache.of(node).invalidate(id)
	m.RequestPoll()
}

// fetch requests the changes since status was last updated and applies them to it.
func (m *Monitor) fetch(ctx context.Context, node string, status *peerStatus) error {
	began := m.cfg.Clock.Mono()
	resp, err := statusRPC.Call(ctx, m.cfg.Endpoint, node, statusRequest{since: status.version()})
	if err == nil {
		status.apply(&resp, began)
		status.notePoll(m.cfg.Clock.Mono() - began)
	}
	return err
}

// polledNodes returns the nodes for PollMembers. all reports whether this node leads the meta group.
func (m *Monitor) polledNodes() (nodes []string, all bool) {
	want := map[string]bool{}
	for _, r := range m.cfg.Replicas.All() {
		if !r.Leads() {
			continue
		}
		if r.ID() == fsm.Meta {
			all = true
			addAll(want, m.Peers()...)
		}
		for _, p := range r.Group().Status().Peers {
			want[p.ID] = true
		}
	}
	delete(want, m.cfg.NodeID)
	return slices.Collect(maps.Keys(want)), all
}

// Local returns this node's report. Unless fresh is set, it may be up to refreshInterval old.
func (m *Monitor) Local(fresh bool) placement.NodeReport {
	m.Refresh(fresh)
	report := m.local.report(m.cfg.Clock.Mono())
	report.Condition = m.Condition(m.cfg.NodeID)
	return report
}

// handleStatus returns the changes of the local status since the requested version.
func (m *Monitor) handleStatus(_ context.Context, req statusRequest) (statusResponse, error) {
	// A full request may come from an operator right after a change. The caller sets its leader
	// hints from the response, and must not replace a newer hint with a former leader.
	m.Refresh(req.since.incarnation == 0 || m.leadershipChanged())
	resp := m.local.since(req.since, m.cfg.Clock.Mono())
	resp.own = m.ownVerdicts()
	resp.own.quorumRoundTrip = time.Duration(m.quorumRoundTrip.Load())
	// A leader that waits for a commit must learn of a slow sync here before the next reading.
	resp.own.speed.high = max(resp.own.speed.high, m.cfg.Log.SyncProgress().Latest())
	return resp, nil
}

// Reports returns the cached report of each member. A member that has not responded since the given
// monotonic time is marked Unheard.
func (m *Monitor) Reports(s *placement.State, since time.Duration) placement.Reports {
	r := placement.Reports{}
	now := m.cfg.Clock.Mono()
	for _, id := range s.Members() {
		seen, ok := m.cache.get(id)
		report := placement.NodeReport{Age: now - since, Unheard: true}
		switch {
		case id == m.cfg.NodeID:
			report = m.Local(false)
		case ok && seen.at >= since:
			report = seen.status.report(now)
			report.Age, report.Condition = now-seen.at, m.Condition(id)
		}
		report.Workload = m.workloadOf(id)
		r[id] = report
	}
	return r
}

// FetchAll requests the full status of all members concurrently, bypassing the cache.
func (m *Monitor) FetchAll(ctx context.Context, s *placement.State) placement.Reports {
	var mu sync.Mutex
	reports := placement.Reports{}
	CallEach(ctx, s.Members(), func(ctx context.Context, id string) bool {
		report := m.fetchReport(ctx, id)
		mu.Lock()
		defer mu.Unlock()
		reports[id] = report
		return true
	})
	return reports
}

// fetchReport requests a node's full status. If the node does not respond, the report has only an age.
func (m *Monitor) fetchReport(ctx context.Context, id string) placement.NodeReport {
	if id == m.cfg.NodeID {
		return m.Local(true)
	}
	if status := newPeerStatus(); m.fetch(ctx, id, status) == nil {
		return status.report(m.cfg.Clock.Mono())
	}
	return placement.NodeReport{Age: m.silence(id), Unheard: true}
}

// Members returns the members of a replica's group, with their liveness and progress.
func (m *Monitor) Members(r *partition.Replica) []placement.Member {
	status := r.Group().Status()
	return m.membersOf(r.ID(), r.Machine().Applied(), &status)
}

// membersOf is Members for a replica that has applied the commands up to an index.
func (m *Monitor) membersOf(id uint32, applied uint64, status *raftgroup.Status) (members []placement.Member) {
	now := m.cfg.Clock.Mono()
	progress := m.history.record(id, now, applied)
	for _, p := range status.Peers {
		member := placement.Member{ID: p.ID, Voter: p.Voter}
		if p.ID == m.cfg.NodeID {
			member.Live, member.CaughtUp = true, true
		} else if seen, ok := m.cache.get(p.ID); ok && now-seen.at < liveFor {
			s := seen.status.replica(id)
			member.Live, member.Empty = true, s == nil || s.Empty
			member.CaughtUp = !member.Empty && progress.caughtUp(reachedIndex(s, status, p.ID), seen.at, status.Commit)
		}
		members = append(members, member)
	}
	return members
}

// Uninitialized reports whether a member of a replica's group waits for a snapshot, and the highest
// index up to which the log should be truncated for it. That is the index that the member has
// applied, but no more than the caught-up voters have: they may be the whole quorum, and must not
// need a snapshot as well.
func (m *Monitor) Uninitialized(r *partition.Replica) (applied uint64, some bool) {
	limit := uint64(math.MaxUint64)
	for _, member := range m.Members(r) {
		switch s := m.cache.of(member.ID).replica(r.ID()); {
		case s == nil:
		case s.Empty:
			applied, some = max(applied, s.Applied), true
		case member.Voter && member.CaughtUp:
			limit = min(limit, s.Applied)
		}
	}
	return min(applied, limit), some
}
