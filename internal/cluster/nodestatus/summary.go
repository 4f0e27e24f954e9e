package nodestatus

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/state/fsm"
)

const (
	// summaryMissesMax is the number of consecutive failed fetches that a node tolerates before it
	// polls all other nodes again. It outlasts an election of the meta leader.
	summaryMissesMax = 3
	// summaryAgeMax is the usual bound on the age of the polls behind a Summary when it is fetched.
	summaryAgeMax = PollInterval + PollTimeout
)

// Summary is the meta leader's view of the cluster. The meta leader polls every node for the
// planner, so the nodes of a large cluster fetch its result instead of polling each other. A Summary
// is immutable.
type Summary struct {
	// Groups holds the meta group and the partitions by ID.
	Groups map[uint32]Group
	// Silent lists the nodes that did not respond to the meta leader's last poll. The fault may be
	// in one link, so each node polls these itself.
	Silent []string

	source  string // the meta leader
	version version
	at      time.Duration // start of the fetch, on the monotonic clock
}

// summaryCache holds the last Summary that this node has fetched.
type summaryCache struct {
	mu     sync.Mutex
	last   *Summary // nil before the first
	inUse  bool     // whether last replaces the polls of all nodes
	misses int
	// seen holds, for each node, when it last responded to the meta leader, as far as known here.
	seen map[string]time.Duration
}

// get returns the last Summary, or nil, and whether summaries replace the polls of all nodes.
func (c *summaryCache) get() (last *Summary, inUse bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, c.inUse
}

func (c *summaryCache) lastSeen(node string) (at time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok = c.seen[node]
	return at, ok
}

// put stores a fetched Summary. It counts as a response of every member that is neither silent nor
// unreachable from this node.
func (c *summaryCache) put(s *Summary, members []string, unreachable func(node string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := make(map[string]time.Duration, len(members))
	for _, node := range members {
		if !slices.Contains(s.Silent, node) && !unreachable(node) {
			seen[node] = s.at
		} else if at, ok := c.seen[node]; ok {
			seen[node] = at
		}
	}
	c.last, c.inUse, c.misses, c.seen = s, true, 0, seen
}

// miss records a failed fetch, and reports whether summaries are still in use.
func (c *summaryCache) miss() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.misses++
	c.inUse = c.inUse && c.misses <= summaryMissesMax
	return c.inUse
}

func (c *summaryCache) disable() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inUse, c.misses = false, 0
}

// FetchSummary fetches the meta leader's Summary. It must be called once per PollInterval, by one
// goroutine.
//
// inUse is false if the caller must poll all nodes itself: the cluster is small, or
// the last fetches have failed. If inUse is true and s is nil, only this fetch has failed.
func (m *Monitor) FetchSummary(ctx context.Context, unreachable func(node string) bool) (s *Summary, inUse bool) {
	members := m.deps.Router.State().Members()
	if len(members)-1 <= surveyNodesMax {
		m.summary.disable()
		return nil, false
	}
	leader, began := m.deps.Router.KnownLeader(fsm.Meta), m.cfg.Clock.Mono()
	last, _ := m.summary.get()
	if last == nil || last.source != leader {
		last = &Summary{}
	}
	resp, err := m.requestSummary(ctx, leader, summaryRequest{last.version})
	if err != nil {
		return nil, m.summary.miss()
	}
	s = last.apply(&resp)
	s.source, s.at = leader, began
	m.summary.put(s, members, unreachable)
	return s, true
}

func (m *Monitor) requestSummary(ctx context.Context, leader string, req summaryRequest) (summaryResponse, error) {
	if leader == "" || leader == m.cfg.NodeID {
		return m.handleSummary(ctx, req)
	}
	return summaryRPC.CallWithin(ctx, m.deps.Endpoint, leader, PollTimeout, req)
}

// apply returns a copy of s with the changes in a response.
func (s *Summary) apply(resp *summaryResponse) *Summary {
	next := &Summary{Groups: s.Groups, Silent: resp.silent, version: resp.version}
	if !resp.full && len(resp.changed) == 0 {
		return next
	}
	next.Groups = make(map[uint32]Group, max(len(s.Groups), len(resp.changed)))
	if !resp.full {
		maps.Copy(next.Groups, s.Groups)
	}
	for _, g := range resp.changed {
		next.Groups[g.ID] = g
	}
	return next
}
