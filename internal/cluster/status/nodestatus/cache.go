package nodestatus

import (
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
)

// statusCache holds what this node knows about each other node.
type statusCache struct {
	mu   sync.Mutex
	seen map[string]cachedStatus
}

// cachedStatus is the entry of one node. Its times are on the monotonic clock.
type cachedStatus struct {
	status   *peerStatus   // nil until the first successful poll
	at       time.Duration // start of the last successful poll
	reported time.Duration // when a Summary last stood in for a poll; 0 if none has
	failures int           // consecutive rounds of the survey in which the poll has failed
	// returnedUntil is until when the node counts as just returned; 0 if it has never become unreachable.
	returnedUntil time.Duration
}

// get returns a node's entry, and whether the node has ever responded to a poll.
func (s *statusCache) get(node string) (seen cachedStatus, polled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen = s.seen[node]
	return seen, seen.status != nil
}

// of returns a node's cached status, or an empty one.
func (s *statusCache) of(node string) *peerStatus {
	if seen, ok := s.get(node); ok {
		return seen.status
	}
	return newPeerStatus()
}

// update changes a node's entry, which it creates if necessary.
func (s *statusCache) update(node string, change func(*cachedStatus)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil {
		s.seen = map[string]cachedStatus{}
	}
	seen := s.seen[node]
	change(&seen)
	s.seen[node] = seen
}

func (s *statusCache) put(node string, status *peerStatus, at time.Duration) {
	s.update(node, func(seen *cachedStatus) { seen.status, seen.at = status, max(at, seen.at) })
}

// Retain drops the cached status of all nodes except members.
func (m *Monitor) Retain(members []string) {
	m.cache.mu.Lock()
	defer m.cache.mu.Unlock()
	maps.DeleteFunc(m.cache.seen, func(node string, _ cachedStatus) bool { return !slices.Contains(members, node) })
}

// version identifies a state of a node's status: a run of the process, and the number of changes in
// that run. The zero version precedes all others.
type version struct{ incarnation, seq uint64 }

// peerStatus is the cached status of another node. It accepts responses in any order.
type peerStatus struct {
	mu       sync.Mutex
	at       version
	stats    nodeStats
	own      ownVerdicts
	replicas map[uint32]timedReport
	polls    []time.Duration // the durations of the last pollsKept polls
}

const pollsKept = 3

func (s *peerStatus) notePoll(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.polls = append(s.polls[max(0, len(s.polls)+1-pollsKept):], took)
}

// roundTrip returns the duration of the shortest recent poll, or 0. Unlike rpc.Endpoint.RoundTrip, it rises within seconds.
func (s *peerStatus) roundTrip() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.polls) == 0 {
		return 0
	}
	return slices.Min(s.polls)
}

type nodeStats struct{ diskUsed, diskFree, opsPerSec uint64 }

func (s nodeStats) report() placement.NodeReport {
	return placement.NodeReport{DiskUsed: int64(s.diskUsed), DiskFree: int64(s.diskFree), OpsPerSec: s.opsPerSec}
}

// timedReport is a replica's report whose measurement period keeps growing while it is stored.
type timedReport struct {
	placement.ReplicaReport
	since time.Duration // start of the load measurement, on the local monotonic clock
}

// at returns the report with its measurement period extended to now.
func (t *timedReport) at(now time.Duration) placement.ReplicaReport {
	r := t.ReplicaReport
	if r.Measured > 0 {
		r.Measured = max(1, now-t.since)
	}
	return r
}

func newPeerStatus() *peerStatus { return &peerStatus{replicas: map[uint32]timedReport{}} }

func (s *peerStatus) version() version {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at
}

// verdicts returns the node's statistics and its verdicts about itself.
func (s *peerStatus) verdicts() (nodeStats, ownVerdicts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats, s.own
}

// replica returns the report of a replica, or nil if the node has none.
func (s *peerStatus) replica(id uint32) *placement.ReplicaReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.replicas[id]; ok {
		return &r.ReplicaReport
	}
	return nil
}

// led returns the reports of the replicas that the node leads.
func (s *peerStatus) led() (all []timedReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.replicas {
		if r.Leads {
			all = append(all, r)
		}
	}
	return all
}

// invalidate drops the report of a replica and makes the next poll request the full status.
func (s *peerStatus) invalidate(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.replicas, id)
	s.at = version{}
}

func (s *peerStatus) report(now time.Duration) placement.NodeReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.stats.report()
	r.Condition = conditionOf(s.stats, s.own)
	for _, seen := range s.replicas {
		r.Replicas = append(r.Replicas, seen.at(now))
	}
	return r
}

// apply merges the response to a poll that began at the given time. It ignores a stale response.
func (s *peerStatus) apply(resp *statusResponse, began time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case resp.full:
		clear(s.replicas)
	case resp.version.incarnation != s.at.incarnation || resp.since > s.at.seq || resp.version.seq < s.at.seq:
		return // The response does not continue the cached version. The next poll catches up.
	}
	s.at, s.stats, s.own = resp.version, resp.stats, resp.own
	for _, r := range resp.changed {
		s.replicas[r.Range] = timedReport{ReplicaReport: r, since: began - r.Measured}
	}
	for _, id := range resp.removed {
		delete(s.replicas, id)
	}
}
