// Package health reports the state of the cluster to operators: a verdict with its reason, the
// nodes and partitions, recent events and client traffic.
//
// A report needs no leader and no majority. It is built from the node's copy of the cluster state,
// the status reports of package nodestatus, and a summary from each node that responds.
package health

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
)

// Deps is what a Service needs from the rest of the node. None of the functions may block.
type Deps struct {
	NodeID    string
	Clock     clock.Clock
	Status    *nodestatus.Monitor
	State     func() *placement.State
	Resources func() Resources
	Logger    zerolog.Logger
	// Problems describes the faults of this node that degrade the cluster. Each text continues a sentence that begins
	// with the node's name, and says what to do.
	Problems func() []string
	// Certificates returns those of this node that others would refuse. It may be nil.
	Certificates func() []UnusableCertificate
	// Bottlenecks returns the saturated leaders of the cluster on the meta leader, and none on other nodes.
	Bottlenecks func() []placement.Bottleneck
	// Traffic returns the client commands since its previous call.
	Traffic func() Traffic
	// Commits returns the counters since the node's start, and Contention its n most contended names.
	Commits    func() Commits
	Contention func(n int) []Contention
	Backup     func() Backup
	// SentinelMaster returns Report.SentinelMaster. It may be nil.
	SentinelMaster func() string
	// Users returns the totals of the users that have used the node.
	Users func() []UserTotals
	// Clients returns the clients that have used the node in the last minute. It may be nil.
	Clients func() []Client
	// Foreign returns the addresses at which this node has found nodes of other clusters.
	Foreign func() []string
	// Callers returns the advertised addresses of the nodes that have sent a request since its previous call, by their
	// IDs. It may be nil.
	Callers func() map[string]string
	// Settings describes the differences between the members' settings. Problems degrade the cluster.
	Settings func() (problems, warnings []string)
	// CheckSecret reports whether the node at a peer address accepts this node's cluster secret on a new
	// connection. It blocks. Only WatchSecrets calls it.
	CheckSecret func(ctx context.Context, addr string) (accepted bool, err error)
}

// Service builds reports. It is safe for concurrent use.
type Service struct {
	endpoint *rpc.Endpoint
	secrets  secretChecker

	mu        sync.Mutex
	deps      *Deps // nil until Start
	events    eventLog
	traffic   trafficLog
	commits   commitLog
	users     userLog
	resources map[string]Resources // the last that each other member has reported
	quorumAt  time.Time            // when the meta group was last seen with a quorum
	stop      stopState
	callers   callerLog
	// stopReason is why the node waits in AwaitSafeStop, or "" if it does not.
	stopReason string
}

// Late copy: it only reads.
var summaryRPC = rpc.NewJSONMethod[summaryRequest, summary](rpc.NodeSummary)

type summaryRequest struct{ Traffic bool }

type summary struct {
	Resources   Resources
	Traffic     []Sample
	Foreign     []string         `json:",omitempty"`
	Commits     Commits          `json:",omitzero"`
	Contention  []Contention     `json:",omitempty"`
	Users       []User           `json:",omitempty"`
	Clients     []Client         `json:",omitempty"`
	Stop        stopState        `json:",omitempty"`
	BrokenLinks []rpc.BrokenLink `json:",omitempty"`
	// SecretRefusedBy has the IDs of the peers that have refused the node's cluster secret.
	SecretRefusedBy    []string               `json:",omitempty"`
	Problems           []string               `json:",omitempty"`
	Bottlenecks        []placement.Bottleneck `json:",omitempty"`
	UnreachableCallers map[string]string      `json:",omitempty"`
	Certificates       []UnusableCertificate  `json:",omitempty"`
}

// New returns a Service and registers its RPC handler, which must happen before the node serves.
// Only Start may be called next.
func New(endpoint *rpc.Endpoint) *Service {
	s := &Service{endpoint: endpoint, resources: map[string]Resources{}}
	summaryRPC.Handle(endpoint, func(_ context.Context, req summaryRequest) (summary, error) { return s.summary(req), nil })
	return s
}

// Start connects the service to its node. The caller must call Run.
func (s *Service) Start(deps Deps) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if deps.Certificates == nil {
		deps.Certificates = func() []UnusableCertificate { return nil }
	}
	if deps.Clients == nil {
		deps.Clients = func() []Client { return nil }
	}
	s.deps = &deps
	s.users.add(deps.Users, deps.Clock.Mono())
}

// Run records traffic and events, and logs the changes of the verdict, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	verdicts := verdictLog{log: s.deps.Logger}
	for {
		now := s.deps.Clock.Wall()
		if !clock.Pause(ctx, now.Truncate(SampleInterval).Add(SampleInterval).Sub(now)) {
			return
		}
		traffic, v := s.deps.Traffic(), s.view(s.reachable)
		s.mu.Lock()
		now = s.deps.Clock.Wall()
		if s.deps.Callers != nil {
			s.callers.observe(s.deps.Callers(), s.reachable)
		}
		s.traffic.add(traffic, now)
		s.commits.add(s.deps.Commits())
		s.users.add(s.deps.Users, s.deps.Clock.Mono())
		if v != nil {
			s.events.observe(v, now.UnixMilli())
		}
		s.mu.Unlock()
		if v != nil {
			verdicts.observe(s.report(v, s.ownFindings()), s.deps.Clock.Mono())
		}
	}
}

func (s *Service) summary(req summaryRequest) (own summary) {
	s.mu.Lock()
	deps := s.deps
	if deps != nil {
		own.Commits = s.commits.recent(deps.Commits())
		own.Users = s.users.recent(deps.Users(), deps.Clock.Mono())
	}
	own.Stop, own.UnreachableCallers = s.stop, s.callers.unreachable
	if req.Traffic {
		own.Traffic = slices.Clone(s.traffic.samples)
	}
	s.mu.Unlock()
	own.BrokenLinks = s.endpoint.BrokenLinks()
	own.SecretRefusedBy = s.secrets.refusing()
	if deps != nil {
		own.Resources, own.Foreign = s.ownResources(), deps.Foreign()
		own.Problems, own.Bottlenecks = deps.Problems(), deps.Bottlenecks()
		own.Certificates = deps.Certificates()
		own.Clients = busiestClients(deps.Clients(), clientsSent)
		own.Contention = deps.Contention(contendedKeysSent)
	}
	return own
}

func (s *Service) ownResources() Resources {
	own := s.deps.Resources()
	s.mu.Lock()
	defer s.mu.Unlock()
	own.StopReason = s.stopReason
	return own
}

// findings are the faults that the nodes report for one Report. They are not cached.
type findings struct {
	foreign     []string
	links       []rpc.BrokenLink
	bottlenecks []placement.Bottleneck
	// problems has each node's summary.Problems by its ID.
	problems map[string][]string
	// secretRefusals has each node's summary.SecretRefusedBy by its ID.
	secretRefusals map[string][]string
	// certificates has each node's summary.Certificates by its ID.
	certificates map[string][]UnusableCertificate
}

func (s *Service) ownFindings() findings {
	f := findings{problems: map[string][]string{}, secretRefusals: map[string][]string{}, certificates: map[string][]UnusableCertificate{}}
	f.add(s.deps.NodeID, &summary{
		Foreign: s.deps.Foreign(), BrokenLinks: s.endpoint.BrokenLinks(), Certificates: s.deps.Certificates(),
		SecretRefusedBy: s.secrets.refusing(), Problems: s.deps.Problems(), Bottlenecks: s.deps.Bottlenecks(),
	})
	return f
}

func (f *findings) add(node string, other *summary) {
	f.foreign = append(f.foreign, other.Foreign...)
	f.links = append(f.links, other.BrokenLinks...)
	if len(other.Bottlenecks) > 0 { // Two nodes may report them during an election.
		f.bottlenecks = other.Bottlenecks
	}
	f.secretRefusals[node] = other.SecretRefusedBy
	f.problems[node] = other.Problems
	f.certificates[node] = other.Certificates
}

func (s *Service) reachable(node string) bool { return !s.deps.Status.Unreachable(node) }

// view returns what the node knows if exactly the nodes for which up is true are up. It returns nil
// if the node has not joined a cluster.
func (s *Service) view(up func(node string) bool) *view {
	state := s.deps.State()
	if state == nil || len(state.Ranges) == 0 {
		return nil
	}
	v := &view{nodes: map[string]*Node{}, dead: map[string]bool{}}
	v.state, v.sharedNames = markNamesakes(markReplaced(state))
	for _, id := range state.Members() {
		n := &Node{Up: id == s.deps.NodeID || up(id)}
		if ago, ok := s.deps.Status.LastSeen(id); ok && !n.Up {
			n.SilentMilli = max(1, ago.Milliseconds())
		}
		v.dead[id] = !n.Up && s.deps.Status.Dead(id)
		condition := s.deps.Status.Condition(id)
		n.SlowDisk, n.SyncMilli, n.WritesRefused = condition.SlowDisk, condition.SyncTime.Milliseconds(), condition.DiskFull
		n.Stalled = condition.Stalled
		v.nodes[id] = n
	}
	v.groups = s.deps.Status.Groups(state, func(node string) bool { return !v.up(node) })
	return v
}

// Cached returns a report from the periodic polls, which notice a failure within a few seconds. It
// does not block.
func (s *Service) Cached() *Report { return s.report(s.view(s.reachable), s.ownFindings()) }

// Elections returns how many elections in the cluster this node has observed. Several in one group
// within a SampleInterval count as one.
func (s *Service) Elections() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.events.elections
}

// Report polls all members and returns a report, with traffic samples if requested. A node that
// does not respond delays it by up to nodestatus.PollTimeout.
func (s *Service) Report(ctx context.Context, traffic bool) *Report {
	began, req := s.deps.Clock.Wall(), summaryRequest{Traffic: traffic}
	own := s.summary(req)
	samples, summaries, found := [][]Sample{own.Traffic}, []*summary{&own}, s.ownFindings()
	silent := nodestatus.CallEach(ctx, s.deps.Status.Peers(), func(ctx context.Context, id string) bool {
		if !s.deps.Status.Poll(ctx, id) {
			return false
		}
		other, err := summaryRPC.Call(ctx, s.endpoint, id, req)
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case err == nil:
			s.resources[id] = other.Resources
			summaries = append(summaries, &other)
			samples = append(samples, other.Traffic)
			found.add(id, &other)
		case transport.IsWrongSecret(err): // The poll has used an older connection. The peer cannot send its own finding.
			found.secretRefusals[s.deps.NodeID] = append(found.secretRefusals[s.deps.NodeID], id)
		}
		return true
	})
	r := s.report(s.view(func(node string) bool { return !slices.Contains(silent, node) }), found)
	for _, node := range summaries {
		r.addTransactions(node)
		r.clients = append(r.clients, node.Clients...)
		r.addUnreachableCallers(node.UnreachableCallers, s.deps.NodeID)
	}
	r.Users = sumUsers(summaries)
	if traffic {
		r.Traffic = combine(samples, began.Add(-SampleInterval/4).UnixMilli())
	}
	return r
}

func (s *Service) report(v *view, found findings) *Report {
	now := s.deps.Clock.Wall()
	if v == nil {
		return &Report{Verdict: Unavailable, Reason: "this node has not joined a cluster yet", Time: now.UnixMilli()}
	}
	own, backup := s.ownResources(), s.deps.Backup()
	problems, warnings := s.deps.Settings()
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, resources := range s.resources {
		if n := v.nodes[id]; n != nil {
			resources.WritesRefused = n.WritesRefused // Only Report refreshes the resources, so they can be old.
			n.Resources = resources
		} else {
			delete(s.resources, id)
		}
	}
	if n := v.nodes[s.deps.NodeID]; n != nil {
		n.Resources = own
	}
	r := v.evaluate()
	r.SeenBy, r.Time, r.Events, r.Backup = v.plainName(s.deps.NodeID), now.UnixMilli(), s.events.newestFirst(), backup
	if s.deps.SentinelMaster != nil {
		r.SentinelMaster = s.deps.SentinelMaster()
	}
	if len(found.foreign) > 0 {
		r.ForeignNodes = slices.Compact(slices.Sorted(slices.Values(found.foreign)))
		r.Degrade("another cluster runs at " + text.List(r.ForeignNodes) + " and grants the same locks; see KahunaForeignCluster in the runbook")
	}
	for _, problem := range problems {
		r.Degrade(problem)
	}
	// These two come first, because they also break links.
	addUnusableCertificates(r, found.certificates)
	v.addSecretMismatches(r, found.secretRefusals)
	v.addBrokenLinks(r, found.links)
	for _, n := range r.Nodes {
		for _, problem := range found.problems[n.ID] {
			r.Degrade(n.DisplayName() + " " + problem)
		}
	}
	r.Warnings = append(r.Warnings, warnings...)
	v.addBottlenecks(r, found.bottlenecks)
	if !r.Stale {
		s.quorumAt = now
	} else if !s.quorumAt.IsZero() {
		r.StaleMilli = max(1, now.Sub(s.quorumAt).Milliseconds())
	}
	if backup.Running {
		r.Operations = append(r.Operations, "running a backup")
	}
	if backup.Error != "" {
		r.Warnings = append(r.Warnings, "the last scheduled backup failed: "+backup.Error)
	}
	return r
}
