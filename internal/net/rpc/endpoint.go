// Package rpc is what the nodes of a cluster ask each other, beside Raft: calls of several kinds over the one network that the
// Raft groups use too. Nodes are known by their ids; where they can be reached is the hub's to know, so that a node may change
// its address while it is a member of groups.
package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"

	"kahuna/raftgroup"
)

// Handler answers a call. It owns body. An error reaches the caller as a RemoteError, unless it is a raftgroup.ErrUnreachable,
// which says that nothing was done and arrives as one.
type Handler func(ctx context.Context, body []byte) ([]byte, error)

// RemoteError is an error that the other node's handler returned.
type RemoteError struct{ Text string }

// Error is the error's text over there.
func (e *RemoteError) Error() string { return e.Text }

// The first byte of an answer.
const (
	answered byte = 0
	failed   byte = 1 // with the error's text
	refused  byte = 2 // the same, and nothing was done
)

var (
	errAddressee = errors.New("hub: the message is for another node, which was at this address before")
)

// Endpoint is one node's end.
type Endpoint struct {
	net      raftgroup.Network
	self     string
	handlers [256]Handler
	raft     atomic.Pointer[raftgroup.NetworkHandler]
	known    atomic.Pointer[map[string]string] // addresses by node id

	mu      sync.Mutex
	closed  bool
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // handlers, added to under mu
}

// New makes the hub of a node. Nothing comes in before Serve.
func New(net raftgroup.Network, self string) *Endpoint {
	e := &Endpoint{net: net, self: self}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.known.Store(&map[string]string{})
	return e
}

// Handle says who answers calls of a kind; before Serve.
func (e *Endpoint) Handle(k Kind, f Handler) {
	if byte(k) <= raftgroup.KindLast || e.handlers[k] != nil {
		panic(fmt.Sprintf("hub: kind %d is taken", k))
	}
	e.handlers[k] = f
}

// Serve lets calls in.
func (e *Endpoint) Serve() { e.net.Serve(e) }

// Close refuses calls from now on, ends those that are being handled and waits for them.
func (e *Endpoint) Close() {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	e.cancel()
	e.running.Wait()
}

// SetAddresses says where nodes can be reached. The map is the hub's from now on.
func (e *Endpoint) SetAddresses(byNode map[string]string) { e.known.Store(&byNode) }

// AddAddress says where one node can be reached.
func (e *Endpoint) AddAddress(node, addr string) {
	for {
		old := e.known.Load()
		if (*old)[node] == addr {
			return
		}
		next := maps.Clone(*old)
		next[node] = addr
		if e.known.CompareAndSwap(old, &next) {
			return
		}
	}
}

func (e *Endpoint) address(node string) (string, error) {
	if node == e.self {
		return e.net.LocalAddr(), nil
	}
	if addr, ok := (*e.known.Load())[node]; ok {
		return addr, nil
	}
	return "", fmt.Errorf("%w: node %s has no known address", raftgroup.ErrUnreachable, node)
}

// Call asks a node. An error that is a raftgroup.ErrUnreachable proves that nothing was done; after a RemoteError the handler says
// what was; after any other it is not known.
func (e *Endpoint) Call(ctx context.Context, node string, k Kind, body []byte) ([]byte, error) {
	addr, err := e.address(node)
	if err != nil {
		return nil, err
	}
	return e.call(ctx, addr, node, k, body)
}

// CallAddress is Call for a node that is known by its address only.
func (e *Endpoint) CallAddress(ctx context.Context, addr string, k Kind, body []byte) ([]byte, error) {
	return e.call(ctx, addr, "", k, body)
}

func (e *Endpoint) call(ctx context.Context, addr, node string, k Kind, body []byte) ([]byte, error) {
	request := make([]byte, 0, 2+len(body)+len(node))
	return e.send(ctx, addr, node, append(append(request, byte(k)), body...))
}

// send sends a request that starts with its Kind, and returns the body of the response.
func (e *Endpoint) send(ctx context.Context, addr, node string, request []byte) ([]byte, error) {
	answer, err := e.net.Call(ctx, addr, addressed(request, node))
	if err != nil {
		return nil, err
	}
	if len(answer) == 0 {
		return nil, ErrBadResponse
	}
	switch rest := answer[1:]; answer[0] {
	case answered:
		return rest, nil
	case failed:
		return nil, &RemoteError{string(rest)}
	case refused:
		return nil, fmt.Errorf("%w: %s: %s", raftgroup.ErrUnreachable, addr, rest)
	}
	return nil, ErrBadResponse
}

// addressed puts the node that a request is for, and the length of its id, behind the request; an empty one is for whoever is at the
// address. A node that was made anew at an address is not the one that was there before: what it would say in a group in that
// one's place, on what it never had, would count as that one's word.
func addressed(request []byte, node string) []byte {
	return append(append(request, node...), byte(len(node)))
}

// mine takes the addressee off a request, and tells whether it is this node.
func (e *Endpoint) mine(request []byte) ([]byte, bool) {
	end := len(request) - 1
	if end < 0 || int(request[end]) > end {
		return nil, false
	}
	from := end - int(request[end])
	node := string(request[from:end])
	return request[:from], node == "" || node == e.self
}

// enter notes a handler that runs. False: the hub is closed.
func (e *Endpoint) enter() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.running.Add(1)
	return true
}

// HandleCall takes a call to its handler, or to Raft.
func (e *Endpoint) HandleCall(ctx context.Context, request []byte) ([]byte, error) {
	ofRaft := len(request) > 0 && request[0] <= raftgroup.KindLast
	request, mine := e.mine(request)
	switch {
	case !mine && ofRaft:
		return nil, errAddressee
	case !mine:
		return append([]byte{refused}, errAddressee.Error()...), nil
	case ofRaft:
		raft, err := e.raftHandler()
		if err != nil {
			return nil, err
		}
		return raft.HandleCall(ctx, request)
	}
	if len(request) == 0 || e.handlers[request[0]] == nil {
		return append([]byte{refused}, "this node does not know such calls"...), nil
	}
	if !e.enter() {
		return append([]byte{refused}, "the node is stopping"...), nil
	}
	defer e.running.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)()
	body, err := e.handlers[request[0]](ctx, request[1:])
	switch {
	case errors.Is(err, raftgroup.ErrUnreachable):
		return append([]byte{refused}, err.Error()...), nil
	case err != nil:
		return append([]byte{failed}, err.Error()...), nil
	}
	return append([]byte{answered}, body...), nil
}

// HandleStream takes a stream to Raft, the only one who uses them.
func (e *Endpoint) HandleStream(ctx context.Context, request []byte, body io.Reader) ([]byte, error) {
	request, mine := e.mine(request)
	if !mine {
		return nil, errAddressee
	}
	raft, err := e.raftHandler()
	if err != nil {
		return nil, err
	}
	return raft.HandleStream(ctx, request, body)
}

func (e *Endpoint) raftHandler() (raftgroup.NetworkHandler, error) {
	if raft := e.raft.Load(); raft != nil {
		return *raft, nil
	}
	return nil, errors.New("hub: nobody handles Raft's messages yet")
}

// Raft is the network as the Raft groups see it: an address is a node's id. A request is the hub's from Call and Stream on.
func (e *Endpoint) Raft() raftgroup.Network { return raftView{e} }

type raftView struct{ e *Endpoint }

func (v raftView) LocalAddr() string                { return v.e.self }
func (v raftView) Serve(r raftgroup.NetworkHandler) { v.e.raft.Store(&r) }

func (v raftView) Call(ctx context.Context, node string, request []byte) ([]byte, error) {
	addr, err := v.e.address(node)
	if err != nil {
		return nil, err
	}
	return v.e.net.Call(ctx, addr, addressed(request, node))
}

func (v raftView) Stream(ctx context.Context, node string, request []byte, body io.Reader) ([]byte, error) {
	addr, err := v.e.address(node)
	if err != nil {
		return nil, err
	}
	return v.e.net.Stream(ctx, addr, addressed(request, node), body)
}
