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
	h, started := p.net.handlers.Load(addr)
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
