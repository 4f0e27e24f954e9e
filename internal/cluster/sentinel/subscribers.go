package sentinel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/net/rpc"
)

// subscribersTimeout limits the question for subscribers. It covers a round trip between distant sites.
const subscribersTimeout = 300 * time.Millisecond

// A node answers subscribersRPC with one of these values, and a master takes any but noSubscribers to mean that there are some.
const (
	noSubscribers   rpc.Uint = 0
	someSubscribers rpc.Uint = 2
)

// Late copy: it only reads.
var subscribersRPC = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.SentinelSubscribers)

// reportedSubscribers returns this node's answer to subscribersRPC.
func (s *Service) reportedSubscribers() rpc.Uint {
	if s.current.Load() == nil { // Before Start, current is nil.
		return noSubscribers
	}
	if s.deps.HasSubscribers != nil && s.deps.HasSubscribers() {
		return someSubscribers
	}
	return noSubscribers
}

// mayHaveSubscribers reports whether any Sentinel port has a subscriber. It assumes one at a reachable node that gives
// no answer.
func (s *Service) mayHaveSubscribers(ctx context.Context, r Record) bool {
	var found atomic.Bool
	var asking sync.WaitGroup
	for id := range r.Nodes {
		if id == s.deps.NodeID || s.deps.Status.Unreachable(id) {
			continue
		}
		asking.Go(func() {
			answer, err := subscribersRPC.CallWithin(ctx, s.endpoint, id, subscribersTimeout, rpc.Empty{})
			if err != nil || answer != noSubscribers {
				found.Store(true)
			}
		})
	}
	asking.Wait()
	return found.Load() || s.reportedSubscribers() != noSubscribers
}
