package nodestatus

import (
	"context"
	"slices"
	"sync"
	"time"

	"kahuna/internal/state/fsm"
)

// These limit the polls in one round of the survey. The other nodes are polled in later rounds.
const (
	surveyNodesMax    = 8 // with up to this many peers, a node polls all of them
	neighbourPollsMax = 4
	suspectPollsMax   = 16
)

// summaryMissesMax is the number of consecutive failed fetches that a node tolerates before it
// polls all others round-robin. It outlasts an election of the meta leader.
const summaryMissesMax = 3

// surveyor keeps this node's view of the cluster current: the groups, the unreachable nodes and the
// leader hints. One goroutine owns it.
type surveyor struct {
	m      *Monitor
	round  int
	misses int // consecutive failed fetches
	// leaders holds the leader of each partition without a local replica in the previous summary.
	leaders map[uint32]string
}

// survey runs one round per PollInterval until ctx is done.
func (m *Monitor) survey(ctx context.Context) {
	tick := time.Tick(PollInterval)
	for s := (surveyor{m: m}); ; s.round++ {
		select {
		case <-tick:
			s.runRound(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// runRound polls the regular nodes, fetches the Summary, and then polls the suspects. The regular
// polls do not wait for the fetch, so a meta leader that hangs does not delay them.
func (s *surveyor) runRound(ctx context.Context) {
	peers := s.m.Peers()
	regular := s.regularNodes(peers)
	var wg sync.WaitGroup
	wg.Go(func() {
		s.m.probe(ctx, regular)
		s.m.setPace() // The deadlines of commits follow a slowdown only once the others have reported it.
	})
	due := s.followSummary(ctx, peers, regular)
	suspects := slices.DeleteFunc(slices.Clone(peers), func(node string) bool { return !due[node] || slices.Contains(regular, node) })
	s.m.probe(ctx, rotate(suspects, s.round, suspectPollsMax))
	wg.Wait()
}

// regularNodes returns the peers that this round polls whatever the Summary says. If there are too
// many, it prefers those that share a partition with this node, to find a broken link between
// replicas.
func (s *surveyor) regularNodes(peers []string) []string {
	if len(peers) <= surveyNodesMax {
		return peers
	}
	routes := s.m.cfg.Router.Routes()
	shares := map[string]bool{}
	for _, r := range s.m.cfg.Replicas.All() {
		if at := routes.ByID[r.ID()]; at != nil {
			addAll(shares, at.Replicas...)
		}
	}
	neighbours := slices.DeleteFunc(slices.Clone(peers), func(node string) bool { return !shares[node] })
	return rotate(neighbours, s.round, neighbourPollsMax)
}

// followSummary fetches and applies the Summary. It returns the nodes that this node must poll
// itself, which include the regular ones. For the other peers, the Summary stands in for a poll.
func (s *surveyor) followSummary(ctx context.Context, peers, regular []string) (due map[string]bool) {
	m := s.m
	due = map[string]bool{}
	for _, node := range peers {
		seen, _ := m.cache.get(node)
		due[node] = seen.failures > 0 || slices.Contains(regular, node)
	}
	summary, err := m.fetchSummary(ctx)
	if err != nil {
		s.misses++
		addAll(due, m.cfg.Router.KnownLeader(fsm.Meta))
		if s.misses > summaryMissesMax || m.summary.Load() == nil {
			s.leaders = nil
			addAll(due, peers...)
		}
		return due
	}
	s.misses = 0
	addAll(due, summary.Silent...)
	for _, node := range peers {
		if !due[node] {
			m.cache.update(node, func(seen *cachedStatus) { seen.reported = summary.at })
		}
	}
	disputed := s.setHintsFromSummary(summary, due)
	addAll(due, disputed...)
	return due
}

// probe polls nodes, counts their failures, and updates the leader hints.
func (m *Monitor) probe(ctx context.Context, nodes []string) {
	remote := m.remotePartitions()
	CallEach(ctx, nodes, func(pollCtx context.Context, node string) bool {
		responded := m.Poll(pollCtx, node)
		if responded {
			m.cache.update(node, func(seen *cachedStatus) { seen.failures = 0 })
		} else if ctx.Err() == nil { // Shutting down is not the other node's failure.
			m.recordFailure(node)
		}
		m.setHintsFromPoll(node, remote[node], responded)
		return responded
	})
}

func (m *Monitor) recordFailure(node string) {
	m.cache.update(node, func(seen *cachedStatus) {
		seen.failures++
		if seen.failures >= unreachableAfter && seen.status != nil {
			seen.returnedUntil = m.cfg.Clock.Mono() + returnedFor
		}
	})
}

// rotate returns up to most nodes, rotating through all of them from round to round.
func rotate(nodes []string, round, most int) []string {
	if len(nodes) <= most {
		return nodes
	}
	from := round * most % len(nodes)
	return slices.Concat(nodes[from:], nodes[:from])[:most]
}

// addAll adds nodes to a set.
func addAll(set map[string]bool, nodes ...string) {
	for _, node := range nodes {
		set[node] = true
	}
}
