package rpctest

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

// Network connects endpoints in memory. A node's address is its ID.
type Network struct {
	// Calls counts the requests that were sent.
	Calls atomic.Int64

	ids      []string
	handlers sync.Map // raftgroup.NetworkHandler by ID; nil for a frozen node

	mu        sync.Mutex
	recording bool
	recorded  []call
}

// NewNetwork returns a network of nodes that are unreachable until they are started.
func NewNetwork(ids ...string) *Network { return &Network{ids: ids} }

// Start starts or restarts a node with a new endpoint that has no handlers, and returns its peers.
// The caller must register the handlers before any node calls them.
func (n *Network) Start(id string) rpc.Peers {
	e := rpc.New(port{n, id}, id)
	for _, other := range n.ids {
		e.AddAddress(other, other)
	}
	e.Serve()
	others := slices.DeleteFunc(slices.Clone(n.ids), func(other string) bool { return other == id })
	return rpc.Peers{Endpoint: e, IDs: func() []string { return others }}
}

// Freeze makes calls to a node block until their context ends.
func (n *Network) Freeze(id string) { n.handlers.Store(id, nil) }

type call struct {
	addr    string
	request []byte
}

// Record makes the network keep all requests from now on. repeat delivers those so far again, in order.
func (n *Network) Record() (repeat func(context.Context)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.recording = true
	return func(ctx context.Context) {
		n.mu.Lock()
		calls := slices.Clone(n.recorded)
		n.mu.Unlock()
		for _, c := range calls {
			_, _ = n.deliver(ctx, c.addr, slices.Clone(c.request)) // No caller waits for a copy.
		}
	}
}

// Loopback returns the network of a single node. Calls to any other address fail.
func Loopback(addr string) raftgroup.Network { return port{new(Network), addr} }

type port struct {
	net *Network
	id  string
}

func (p port) LocalAddr() string                { return p.id }
func (p port) Serve(h raftgroup.NetworkHandler) { p.net.handlers.Store(p.id, h) }

func (p port) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	p.net.Calls.Add(1)
	p.net.mu.Lock()
	if p.net.recording {
		p.net.recorded = append(p.net.recorded, call{addr, slices.Clone(request)})
	}
	p.net.mu.Unlock()
	return p.net.deliver(ctx, addr, request)
}

func (n *Network) deliver(ctx context.Context, addr string, request []byte) ([]byte, error) {
	h, started := n.handlers.Load(addr)
	switch {
	case !started:
		return nil, raftgroup.ErrUnreachable
	case h == nil:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return h.(raftgroup.NetworkHandler).HandleCall(ctx, request)
}

func (port) Stream(context.Context, string, []byte, io.Reader) ([]byte, error) {
	return nil, errors.ErrUnsupported
}
