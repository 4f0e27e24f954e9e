package pubsub

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/net/rpc"
)

const (
	// queryTimeout is the time after which a query continues without a node that has not replied.
	queryTimeout = time.Second
	// pageBytes is the size at which a list of names continues in another RPC.
	pageBytes = 1 << 20
)

// Connect returns a hub that exchanges messages with the hubs of the peers, and the relay through
// which it sends them. It registers the RPC handlers. The caller must close the hub.
func Connect(peers rpc.Peers) (*Hub, *Relay) {
	relay := newRelay(peers.IDs, func(ctx context.Context, node string, b batch) error {
		_, err := batchRPC.Call(ctx, peers.Endpoint, node, b)
		return err
	})
	h := New(relay)
	h.peers = peers
	batchRPC.Handle(peers.Endpoint, func(_ context.Context, b batch) (rpc.Empty, error) {
		return rpc.Empty{}, h.receive(b)
	})
	namesRPC.Handle(peers.Endpoint, h.handleNames)
	membersRPC.Handle(peers.Endpoint, h.handleMembers)
	receiversRPC.Handle(peers.Endpoint, h.handleReceivers)
	undeliveredRPC.Handle(peers.Endpoint, h.handleUndelivered)
	return h, relay
}

// ClusterNames is Names for the whole cluster. It omits the subscriptions of a node that is
// unreachable or does not reply within queryTimeout. It fails only if ctx ends.
func (h *Hub) ClusterNames(ctx context.Context, k Kind, match []byte) ([]string, error) {
	all := h.Names(k, match)
	fetch := func(ctx context.Context, node string) (names []string, err error) {
		req := namesRequest{kind: k, all: match == nil, match: match}
		for {
			page, err := namesRPC.CallWithin(ctx, h.peers.Endpoint, node, queryTimeout, req)
			if err != nil {
				return nil, err
			}
			if names = append(names, page.names...); page.next == "" {
				return names, nil
			}
			req.from = page.next
		}
	}
	for names := range rpc.Gather(ctx, h.peers, fetch) {
		all = append(all, names...)
	}
	slices.Sort(all)
	return slices.Compact(all), ctx.Err()
}

func (h *Hub) handleNames(_ context.Context, req namesRequest) (resp namesResponse, _ error) {
	var match []byte
	if !req.all {
		match = append([]byte{}, req.match...) // An empty glob is not nil.
	}
	names := h.Names(req.kind, match)
	first, _ := slices.BinarySearch(names, req.from)
	names = names[first:]
	if resp.names = firstPage(names); len(resp.names) < len(names) {
		resp.next = names[len(resp.names)]
	}
	return resp, nil
}

// ClusterMembers returns the number of subscribers of each name in the whole cluster. It omits the
// same nodes as ClusterNames, and fails only if ctx ends.
func (h *Hub) ClusterMembers(ctx context.Context, k Kind, names [][]byte) ([]int, error) {
	total := h.MembersOf(k, names)
	fetch := func(ctx context.Context, node string) (counts []int, err error) {
		for len(counts) < len(names) {
			req := membersRequest{kind: k, names: firstPage(names[len(counts):])}
			page, err := membersRPC.CallWithin(ctx, h.peers.Endpoint, node, queryTimeout, req)
			if err != nil {
				return nil, err
			}
			if len(page) != len(req.names) {
				return nil, rpc.ErrBadResponse
			}
			counts = append(counts, page...)
		}
		return counts, nil
	}
	for counts := range rpc.Gather(ctx, h.peers, fetch) {
		for i, n := range counts {
			total[i] += n
		}
	}
	return total, ctx.Err()
}

func (h *Hub) handleMembers(_ context.Context, req membersRequest) (membersResponse, error) {
	return h.MembersOf(req.kind, req.names), nil
}

// firstPage returns the leading names that fit into pageBytes, and at least one if there is any.
func firstPage[T string | []byte](names []T) []T {
	size := 0
	for i, name := range names {
		if size += len(name) + 1; size > pageBytes && i > 0 {
			return names[:i]
		}
	}
	return names
}
