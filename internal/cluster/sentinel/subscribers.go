package sentinel

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
)

// Subscribers classifies the clients that receive the announcement of a switch. A higher value pauses more connections.
// Nodes exchange these values.
type Subscribers uint64

const (
	// NoSubscribers means that no client receives the announcement.
	NoSubscribers Subscribers = iota
	// KnownSubscribers means that each subscriber that repeats its writes is go-redis 9, whose connections the master recognizes.
	KnownSubscribers
	// UnknownSubscribers means that a subscriber may repeat the writes of a connection that the master cannot recognize.
	UnknownSubscribers
)

// subscribersTimeout limits the question for subscribers. It covers a round trip between distant sites.
const subscribersTimeout = 300 * time.Millisecond

// Late copy: it only reads.
var subscribersRPC = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.SentinelSubscribers)

// localSubscribers classifies the subscribers of this node's Sentinel port.
func (s *Service) localSubscribers() Subscribers {
	if s.current.Load() == nil || s.deps.Subscribers == nil { // Before Start, current is nil.
		return NoSubscribers
	}
	return s.deps.Subscribers()
}

// clusterSubscribers returns the highest class of all Sentinel ports. A node that gives no answer, as one before release
// 1.8.0, has UnknownSubscribers.
func (s *Service) clusterSubscribers(ctx context.Context, r Record) Subscribers {
	highest := s.localSubscribers()
	if highest == UnknownSubscribers {
		return highest
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for id := range r.Nodes {
		if id == s.deps.NodeID || s.deps.Status.Unreachable(id) {
			continue
		}
		asking.Go(func() {
			class := UnknownSubscribers
			if answer, err := subscribersRPC.CallWithin(ctx, s.endpoint, id, subscribersTimeout, rpc.Empty{}); err == nil {
				class = Subscribers(answer)
			}
			mu.Lock()
			defer mu.Unlock()
			highest = max(highest, class)
		})
	}
	asking.Wait()
	return highest
}
