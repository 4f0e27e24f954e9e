package nodestatus

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/state/fsm"
)

// peerTimes holds what this node has recently learned about the speed of the others.
type peerTimes struct {
	syncs      []time.Duration          // diskSpeed.high of those that report one
	roundTrips map[string]time.Duration // from this node, by node ID
	// quorums has the quorumRoundTrip of each. The round trip from this node stands in for one that is not reported.
	quorums []time.Duration
	// unreachable lists those that have just failed. The quorum of a group then needs other members. They still count for
	// quorumRoundTrip, which would otherwise lengthen the wait for the transactions that they have left behind.
	unreachable []string
}

func (m *Monitor) peerTimes(now time.Duration) peerTimes {
	t := peerTimes{roundTrips: map[string]time.Duration{}}
	for _, node := range m.Peers() {
		seen, polled := m.cache.get(node)
		if !polled || now-seen.at > peerSpeedFor {
			continue
		}
		_, own := seen.status.verdicts()
		if own.speed.high > 0 {
			t.syncs = append(t.syncs, own.speed.high)
		}
		t.roundTrips[node] = seen.status.roundTrip()
		t.quorums = append(t.quorums, cmp.Or(own.quorumRoundTrip, t.roundTrips[node]))
		if seen.failures >= unreachableAfter {
			t.unreachable = append(t.unreachable, node)
		}
	}
	return t
}

// quorumRoundTrip returns the time in which this node reaches a majority of the nodes, of which it is one.
func (t *peerTimes) quorumRoundTrip() time.Duration {
	return upperMedian(append(slices.Collect(maps.Values(t.roundTrips)), 0))
}

// groupRoundTrip returns the time in which the node self reaches the leader of a group and a quorum of its members.
func (t *peerTimes) groupRoundTrip(self, leader string, members []string) time.Duration {
	var roundTrips []time.Duration
	for _, node := range members {
		d, known := t.roundTrips[node]
		reachable := known && !slices.Contains(t.unreachable, node)
		if reachable || node == self {
			roundTrips = append(roundTrips, d)
		}
	}
	return max(t.roundTrips[leader], upperMedian(roundTrips))
}

// setPace gives the pace.Meter a reading.
func (m *Monitor) setPace() {
	router, t := m.cfg.Router, m.peerTimes(m.cfg.Clock.Mono())
	quorum := t.quorumRoundTrip()
	m.quorumRoundTrip.Store(int64(max(quorum, 1))) // 0 means that it is not reported.
	r := pace.Reading{
		Sync:            upperMedian(append(t.syncs, m.syncs.read().high)),
		QuorumRoundTrip: upperMedian(append(t.quorums, quorum)),
		PeerRoundTrip:   upperMedian(slices.Collect(maps.Values(t.roundTrips))),
		InEveryQuorum:   len(m.Peers()) < 2,
	}
	routes := router.Routes()
	for _, id := range append(slices.Collect(maps.Keys(routes.ByID)), fsm.Meta) {
		r.GroupRoundTrip = max(r.GroupRoundTrip, t.groupRoundTrip(m.cfg.NodeID, router.KnownLeader(id), routes.Members(id)))
	}
	router.Pace().Set(r)
}
