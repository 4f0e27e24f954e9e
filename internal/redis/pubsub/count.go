package pubsub

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/net/rpc"
)

const (
	// countTimeout is the time after which a count continues without a node. Later counts do not ask
	// that node until it acknowledges its messages again.
	countTimeout = 500 * time.Millisecond
	// countBytes is the size at which a count takes no further message.
	countBytes = 64 << 10
)

// RemoteCounter counts the receivers that a publisher's messages have on other nodes. The messages of
// a pipeline share one call to each node. The zero value is ready for use by one goroutine.
type RemoteCounter struct{ last *remoteCount }

// remoteCount is one round of calls.
type remoteCount struct {
	channels publishRequest // the messages, without their payloads; nil once the calls were made
	counts   []int          // one for each message
}

// Prepare returns a function that returns the number of m's receivers on other nodes. Its first call
// also counts for the other messages that were prepared before, so no count is older than its Prepare.
func (c *RemoteCounter) Prepare(h *Hub, m Message) (count func() int) {
	if c.last == nil || c.last.channels == nil || len(c.last.channels) >= countBytes {
		c.last = new(remoteCount)
	}
	round, index := c.last, len(c.last.counts)
	round.channels = appendMessage(round.channels, &Message{Shard: m.Shard, Channel: m.Channel}, nil)
	round.counts = append(round.counts, 0)
	return func() int {
		if round.channels != nil {
			h.countRemote(round.channels, round.counts)
			round.channels = nil
		}
		return round.counts[index]
	}
}

// countRemote adds the receivers on other nodes to the count of each message. It omits a node that is
// unreachable, slow or does not know the RPC.
func (h *Hub) countRemote(messages publishRequest, counts []int) {
	if h.relay == nil {
		return
	}
	nodes := slices.DeleteFunc(slices.Clone(h.relay.nodes()), h.relay.stalled)
	if len(nodes) == 0 {
		return
	}
	peers := rpc.Peers{Endpoint: h.peers.Endpoint, IDs: func() []string { return nodes }}
	began := time.Now()
	for remote := range receiversRPC.Broadcast(context.Background(), peers, countTimeout, messages) {
		for i := range min(len(remote), len(counts)) {
			counts[i] += remote[i]
		}
	}
	// A leader that runs a script for another node sends no message, so an empty batch must show which
	// node is stalled.
	if time.Since(began) >= countTimeout {
		h.relay.Lose(Loss{})
	}
}

func (h *Hub) handleReceivers(_ context.Context, req publishRequest) (counts membersResponse, err error) {
	err = decodeMessages(req, func(m Message) { counts = append(counts, h.Receivers(m)) })
	return counts, err
}
