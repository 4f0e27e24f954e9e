package raftgroup

import (
	"slices"
	"time"
)

// A request that waits for the message in flight shares the next one with others, but waits for up
// to a round trip. That is cheap if the peer is near. To a distant peer, several messages are in
// flight, evenly spaced.
const (
	// distantRoundTrip is the round trip from which a peer is distant.
	distantRoundTrip = 2 * time.Millisecond
	// messagesPerRoundTrip sets the spacing of the messages to a distant peer.
	messagesPerRoundTrip = 4
	// InFlightMax limits the appends of a group, or the ReadIndex probes of a node, that are in flight
	// to a distant peer.
	InFlightMax = 2 * messagesPerRoundTrip
)

// RoundTripper is an optional interface of a Network. Without it all peers are near.
type RoundTripper interface {
	// RoundTrip returns the duration of the shortest recent call to a peer, or 0 if there was none.
	RoundTrip(addr string) time.Duration
}

// spacing returns the time between overlapping messages to a peer, or 0 if it is near.
func (m *mux) spacing(addr string) time.Duration {
	if net, ok := m.net.(RoundTripper); ok {
		if roundTrip := net.RoundTrip(addr); roundTrip >= distantRoundTrip {
			return roundTrip / messagesPerRoundTrip
		}
	}
	return 0
}

// ProposalSpacing returns how long after a proposal the next one is worth making, although the first
// has not committed. It returns 0 if a quorum is near, and the next one should wait for the commit.
func (g *Group) ProposalSpacing() time.Duration {
	v := g.voters.load()
	need := v.othersNeeded()
	if need == 0 || need > len(v.others) {
		return 0
	}
	spacings := make([]time.Duration, 0, 8) // A constant capacity keeps it on the stack.
	for _, addr := range v.others {
		spacings = append(spacings, g.host.mux.spacing(addr))
	}
	slices.Sort(spacings)
	return spacings[need-1]
}
