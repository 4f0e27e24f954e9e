package pubsub

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The leader of a key's partition publishes its events, and a Relay keeps the order of one sender only.
// After a change of leader, a split or a merge, the events of the new origin could therefore overtake
// those of the previous one. Two rules keep them in order:
//
//  1. A node holds back the first events of an origin until no other node has an undelivered event of a
//     preceding origin. It waits only for preceding origins, so two nodes cannot wait for each other.
//     It does not wait for a node that is down or stalled.
//  2. A node delivers no event after one of a later origin. It disconnects the event's subscribers
//     instead.
//
// The second rule alone gives the guarantee. The first keeps subscribers connected while all nodes respond.
const (
	// holdMax limits the wait for a node that keeps reporting undelivered events.
	holdMax = 5 * time.Second
	// holdPause is the time between two questions to that node.
	holdPause = 10 * time.Millisecond
)

// SetUnreported sets the function that reports whether the node's replicas may still cause events of an
// origin that precedes the given one. It must not block.
func (h *Hub) SetUnreported(f func(*op.Origin) bool) { h.events.unreported.Store(&f) }

func (h *Hub) hasPeers() bool { return h.peers.IDs != nil && len(h.peers.IDs()) > 0 }

// awaitPredecessors waits until the events of an origin can overtake none of those that precede it.
func (h *Hub) awaitPredecessors(ctx context.Context, o *op.Origin) {
	h.awaitPeers(ctx, o)
	for h.events.withholdsBefore(o) {
		if !clock.Pause(ctx, holdPause) {
			return
		}
	}
}

// awaitPeers waits until the other nodes have delivered the events of the origins that precede o.
func (h *Hub) awaitPeers(ctx context.Context, o *op.Origin) {
	ctx, cancel := context.WithTimeout(ctx, holdMax)
	defer cancel()
	await := func(ctx context.Context, node string) (rpc.Empty, error) {
		for {
			resp, err := undeliveredRPC.CallWithin(ctx, h.peers.Endpoint, node, queryTimeout, *o)
			if err != nil || !resp.any || !clock.Pause(ctx, holdPause) {
				return rpc.Empty{}, err
			}
		}
	}
	for range rpc.Gather(ctx, h.peers, await) { // The second rule covers a node that fails.
	}
}

// handleUndelivered looks for events of the origins that precede o. It looks in the order in which
// events travel, so that it cannot miss one that moves on meanwhile.
func (h *Hub) handleUndelivered(_ context.Context, o op.Origin) (undeliveredResponse, error) {
	unreported := h.events.unreported.Load()
	found := unreported != nil && (*unreported)(&o) || h.events.holdsBefore(&o) || h.relay.holdsBefore(&o)
	return undeliveredResponse{any: found}, nil
}

// eventOrder remembers the origins of the events that a hub has delivered.
type eventOrder struct {
	mu     sync.Mutex // held during a delivery, so that a later event cannot overtake it
	newest newestOrigins
}

// deliverInOrder delivers an event to this node's subscribers, or disconnects them if it is too late.
func (h *Hub) deliverInOrder(m *Message) int {
	h.order.mu.Lock()
	defer h.order.mu.Unlock()
	if h.order.newest.advance(m.Origin) == supersededOrigin {
		return h.each(m, func(s *Subscriber, _ []byte) { h.lose(s) })
	}
	return h.deliver(m)
}

// originSet is a set of origins. The zero value is empty.
type originSet map[op.Origin]struct{}

// add adds an origin, unless it is nil.
func (s *originSet) add(o *op.Origin) {
	if o == nil {
		return
	}
	if *s == nil {
		*s = originSet{}
	}
	(*s)[*o] = struct{}{}
}

func (s originSet) anyPrecedes(o *op.Origin) bool {
	for other := range s {
		if other.Precedes(o) {
			return true
		}
	}
	return false
}

// newestOrigins holds the latest known origin of each key. The elements are sorted and disjoint: each is
// cut to the keys for which no later origin is known.
type newestOrigins []op.Origin

// originAge says how an origin relates to the known ones.
type originAge uint8

const (
	newOrigin        originAge = iota
	currentOrigin              // it is known, and the latest for all its keys
	supersededOrigin           // a later origin is known for some of its keys
)

// advance returns the age of an origin, and records it if it is new.
func (n *newestOrigins) advance(o *op.Origin) originAge {
	all := *n
	first := sort.Search(len(all), func(i int) bool { return all[i].To > o.From })
	end := first
	for ; end < len(all) && all[end].From < o.To; end++ {
		switch {
		case all[end] == *o:
			return currentOrigin
		case o.Precedes(&all[end]):
			return supersededOrigin
		}
	}
	pieces := []op.Origin{*o}
	if first < end && all[first].From < o.From {
		left := all[first]
		left.To = o.From
		pieces = slices.Insert(pieces, 0, left)
	}
	if first < end && all[end-1].To > o.To {
		right := all[end-1]
		right.From = o.To
		pieces = append(pieces, right)
	}
	*n = slices.Replace(all, first, end, pieces...)
	return newOrigin
}
