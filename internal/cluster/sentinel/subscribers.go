package sentinel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
)

// Subscribers classifies the clients that receive the announcement of a switch. A higher value pauses more connections.
// Nodes exchange these values.
type Subscribers uint64

const (
	// NoSubscribers means that no client receives the announcement.
	NoSubscribers Subscribers = iota
	// KnownSubscribers means that each subscriber has named its library, so the master recognizes the connections to pause.
	KnownSubscribers
	// UnknownSubscribers means that a subscriber has no name, and may repeat the writes of any connection without one.
	UnknownSubscribers
)

const (
	// subscribersTimeout limits the question for subscribers. It covers a round trip between distant sites.
	subscribersTimeout = 300 * time.Millisecond
	// subscribersPoll is the pause between two such questions during a handover.
	subscribersPoll = 20 * time.Millisecond
)

// Late copy: it only reads.
var subscribersRPC = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.SentinelSubscribers)

// localSubscribers classifies the subscribers of this node's Sentinel port.
func (s *Service) localSubscribers() Subscribers {
	if s.current.Load() == nil || s.deps.Subscribers == nil { // Before Start, current is nil.
		return NoSubscribers
	}
	return s.deps.Subscribers()
}

// followSubscribers returns a function that reports the highest class so far, starting from first. A client can subscribe
// while the master waits for running writes, so this node asks again until ctx ends.
func (s *Service) followSubscribers(ctx context.Context, r Record, first Subscribers, group *sync.WaitGroup) func() Subscribers {
	var highest atomic.Uint64
	highest.Store(uint64(first))
	group.Go(func() {
		for class := first; class != UnknownSubscribers && clock.Pause(ctx, subscribersPoll); {
			class = max(class, s.clusterSubscribers(ctx, r, NoSubscribers)) // A late answer must not widen the pause.
			highest.Store(uint64(class))
		}
	})
	return func() Subscribers { return Subscribers(highest.Load()) }
}

// clusterSubscribers returns the highest class of all Sentinel ports. It assumes the class unanswered for a node that gives
// no answer, as one before release 1.8.0.
func (s *Service) clusterSubscribers(ctx context.Context, r Record, unanswered Subscribers) Subscribers {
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
			class := unanswered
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
