package sentinel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
)

// Subscribers is a set of the kinds of clients that receive the announcement of a switch. Nodes exchange these values.
type Subscribers uint64

const (
	// NamedSubscriber has named its library, so the master recognizes its connections.
	NamedSubscriber Subscribers = 1 << iota
	// UnnamedSubscriber may close any connection without a name at the announcement, and repeat its writes.
	UnnamedSubscriber
	// LingeringSubscriber closes its connections some round trips after the announcement, and repeats their writes.
	// They may lack a name. A paused write could resume just before the close, and so be applied twice.
	LingeringSubscriber

	// NoSubscribers means that no client receives the announcement.
	NoSubscribers  Subscribers = 0
	allSubscribers             = NamedSubscriber | UnnamedSubscriber | LingeringSubscriber
)

// Has reports whether the set contains a kind.
func (s Subscribers) Has(kind Subscribers) bool { return s&kind != 0 }

const (
	// subscribersTimeout limits the question for subscribers. It covers a round trip between distant sites.
	subscribersTimeout = 300 * time.Millisecond
	// subscribersPoll is the pause between two such questions during a handover.
	subscribersPoll = 20 * time.Millisecond
)

// Late copy: it only reads.
var subscribersRPC = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.SentinelSubscribers)

// localSubscribers returns the subscribers of this node's Sentinel port.
func (s *Service) localSubscribers() Subscribers {
	if s.current.Load() == nil || s.deps.Subscribers == nil { // Before Start, current is nil.
		return NoSubscribers
	}
	return s.deps.Subscribers()
}

// followSubscribers returns a function that reports all subscribers so far, starting from first. A client can subscribe
// while the master waits for running writes, so this node asks again until ctx ends.
func (s *Service) followSubscribers(ctx context.Context, r Record, first Subscribers, group *sync.WaitGroup) func() Subscribers {
	var seen atomic.Uint64
	seen.Store(uint64(first))
	current := func() Subscribers { return Subscribers(seen.Load()) }
	group.Go(func() {
		for current() != allSubscribers && clock.Pause(ctx, subscribersPoll) {
			seen.Or(uint64(s.clusterSubscribers(ctx, r, NoSubscribers))) // A late answer must not change the pause.
		}
	})
	return current
}

// clusterSubscribers returns the subscribers of all Sentinel ports. It assumes the set unanswered for a node that gives
// no answer, as one before release 1.8.0.
func (s *Service) clusterSubscribers(ctx context.Context, r Record, unanswered Subscribers) Subscribers {
	var all atomic.Uint64
	var asking sync.WaitGroup
	for id := range r.Nodes {
		if id == s.deps.NodeID || s.deps.Status.Unreachable(id) {
			continue
		}
		asking.Go(func() {
			answer, err := subscribersRPC.CallWithin(ctx, s.endpoint, id, subscribersTimeout, rpc.Empty{})
			if err != nil {
				answer = rpc.Uint(unanswered)
			}
			all.Or(uint64(answer))
		})
	}
	asking.Wait()
	return Subscribers(all.Load()) | s.localSubscribers()
}
