package daemon

import (
	"context"
	"time"

	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/redis/pubsub"
)

// Limits of the pub/sub messages queued for one other node. A transport frame holds more than one
// such batch.
const (
	relayBytesMax = 8 << 20
	relayTimeout  = 5 * time.Second
)

// messages is cluster-wide pub/sub: this node's subscriptions and the relay to the other nodes.
type messages struct {
	hub   *pubsub.Hub
	relay *pubsub.Relay // nil until connected
}

func newMessages() *messages {
	m := &messages{}
	m.hub = pubsub.New(func(one pubsub.Message) { m.relay.Forward(one) })
	return m
}

// receive delivers messages relayed by another node.
func (m *messages) receive(_ context.Context, body []byte) ([]byte, error) {
	return nil, m.hub.Receive(body)
}

// connect starts relaying to the other nodes. It must be called before the first client is served.
func (m *messages) connect(n *node.Node) {
	m.relay = pubsub.NewRelay(pubsub.RelayOptions{Nodes: n.Membership().Peers, BytesMax: relayBytesMax, Timeout: relayTimeout,
		Send: func(ctx context.Context, node string, body []byte) error {
			_, err := n.Endpoint().Call(ctx, node, rpc.Publish, body)
			return err
		}})
}

func (m *messages) close() { m.relay.Close() }
