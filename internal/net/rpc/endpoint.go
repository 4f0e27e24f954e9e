// Package rpc implements calls between the nodes of a cluster, over the network that the Raft
// groups also use. kinds.go lists every method, and Method gives one its request and response
// types.
//
// Callers and Raft groups address nodes by ID. Only the Endpoint knows their addresses, so a node
// can change its address while it is a member of groups. If the link to a node is broken, the Endpoint
// sends its calls through a third node (link.go, relay.go).
//
// A request can arrive twice and after any delay. The declaration of each method states why that is
// harmless, in a comment that starts with "Late copy:".
package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/bundle"
	"kahuna/raftgroup"
)

// handler serves a call and takes ownership of body. It returns a whole response, including statusOK.
type handler func(ctx context.Context, body []byte) ([]byte, error)

// RemoteError is an error that a handler on another node returned.
type RemoteError struct{ Text string }

// Error returns the text of the handler's error.
func (e *RemoteError) Error() string { return e.Text }

// The first byte of a response.
const (
	statusOK      byte = 0
	statusFailed  byte = 1 // The text of the error follows.
	statusRefused byte = 2 // Like statusFailed, but the handler changed nothing.
	statusStale   byte = 3 // The stamp is of another generation. The current one follows (8 bytes).
)

var errWrongRecipient = errors.New("the request is for a node that is no longer at this address")

// Endpoint sends and serves the calls of one node.
type Endpoint struct {
	net       raftgroup.Network
	self      string
	handlers  [256]handler
	raft      atomic.Pointer[raftgroup.NetworkHandler]
	addresses atomic.Pointer[map[string]string] // Addresses by node ID.
	links     sync.Map                          // *link by node ID.
	monitor   atomic.Pointer[linkMonitor]       // Nil before MonitorLinks.
	running   *taskgroup.Stopper                // The running handlers.
	calls     atomic.Uint64                     // The number of calls to other nodes.

	slots    slotPool // For the stamps that this node sends.
	received stampTable
	bundles  *bundle.Sender
	parts    *bundle.Receiver
}

// New returns the endpoint of the node with ID self. It accepts no calls before Serve.
func New(net raftgroup.Network, self string) *Endpoint {
	e := &Endpoint{net: net, self: self, running: taskgroup.NewStopper(context.Background())}
	e.addresses.Store(&map[string]string{})
	e.register(Ping, handlePing)
	for _, k := range []Kind{Relay, RelayControl, RelayWait} {
		e.register(k, e.handleRelay)
	}
	e.serveBundles()
	return e
}

func (e *Endpoint) register(k Kind, f handler) {
	if byte(k) <= raftgroup.KindLast || e.handlers[k] != nil {
		panic(fmt.Sprintf("rpc: method %#x is reserved or already has a handler", k))
	}
	e.handlers[k] = f
}

// Serve starts accepting calls.
func (e *Endpoint) Serve() { e.net.Serve(e) }

// Close refuses further calls, cancels the running handlers and waits for them.
func (e *Endpoint) Close() {
	e.running.Stop()
	e.bundles.Wait()
	e.parts.Wait()
}

// Calls returns how many calls this node has made to other nodes, including those of Raft.
func (e *Endpoint) Calls() uint64 { return e.calls.Load() }

// Address returns the address at which the endpoint calls another node, or "" if it knows none.
func (e *Endpoint) Address(node string) string { return (*e.addresses.Load())[node] }

// ChangeAddresses replaces the addresses of all nodes with after. A node that has the same address in before keeps
// the one that is in use, which AddAddress may have corrected.
func (e *Endpoint) ChangeAddresses(before, after map[string]string) {
	for {
		old, next := e.addresses.Load(), make(map[string]string, len(after))
		for node, addr := range after {
			next[node] = addr
			if inUse := (*old)[node]; inUse != "" && before[node] == addr {
				next[node] = inUse
			}
		}
		if e.addresses.CompareAndSwap(old, &next) {
			return
		}
	}
}

// AddAddress sets the address of one node.
func (e *Endpoint) AddAddress(node, addr string) {
	for {
		old := e.addresses.Load()
		if (*old)[node] == addr {
			return
		}
		next := maps.Clone(*old)
		next[node] = addr
		if e.addresses.CompareAndSwap(old, &next) {
			return
		}
	}
}

// AddAddressIfCurrent is AddAddress for an address from a request, which the node may have left since. It
// changes nothing unless the node answers there.
func (e *Endpoint) AddAddressIfCurrent(ctx context.Context, node, addr string) {
	if e.Address(node) == addr {
		return
	}
	response, err := e.net.Call(ctx, addr, pingRequest(node, 0))
	if err == nil && len(response) > 0 && response[0] == statusOK {
		e.AddAddress(node, addr)
	}
}

func (e *Endpoint) address(node string) (string, error) {
	if node == e.self {
		return e.net.LocalAddr(), nil
	}
	if addr, ok := (*e.addresses.Load())[node]; ok {
		return addr, nil
	}
	return "", fmt.Errorf("%w: node %s has no known address", raftgroup.ErrUnreachable, node)
}

// send sends a request that starts with its Kind, and returns the body of the response. once is set
// for a Method.Once.
func (e *Endpoint) send(ctx context.Context, addr, node string, request []byte, once bool) (response []byte, err error) {
	if once && node != "" {
		response, err = e.sendStamped(node, request, func(stamped []byte) ([]byte, error) { return e.exchange(ctx, addr, node, stamped) })
	} else {
		response, err = e.exchange(ctx, addr, node, appendRecipient(request, node))
	}
	if err != nil {
		return nil, err
	}
	return responseBody(addr, response)
}

// responseBody returns the body of a response from addr, or the error that it stands for.
func responseBody(addr string, response []byte) ([]byte, error) {
	if len(response) == 0 {
		return nil, ErrBadResponse
	}
	switch rest := response[1:]; response[0] {
	case statusOK:
		return rest, nil
	case statusFailed:
		return nil, &RemoteError{string(rest)}
	case statusRefused:
		return nil, fmt.Errorf("%w: %s: %s", raftgroup.ErrUnreachable, addr, rest)
	}
	return nil, ErrBadResponse
}

// appendRecipient appends the recipient's node ID and its length to a request. An empty ID matches
// any node. This keeps a new node at a reused address from responding for its predecessor: its
// votes and acknowledgements would count for a log that it never had.
func appendRecipient(request []byte, node string) []byte {
	return append(append(request, node...), byte(len(node)))
}

// splitRecipient is the inverse of appendRecipient. It leaves a stamp at the end of rest. ok is false if
// the request is malformed.
func splitRecipient(request []byte) (rest, node []byte, ok bool) {
	end := len(request) - 1
	if end < 0 {
		return nil, nil, false
	}
	from := end - int(request[end]&^stampedFlag)
	if from < 0 || isStamped(request) && from < stampBytes {
		return nil, nil, false
	}
	return request[:from], request[from:end], true
}

// cutRecipient removes the recipient from a request and reports whether it is this node.
func (e *Endpoint) cutRecipient(request []byte) ([]byte, bool) {
	request, node, ok := splitRecipient(request)
	return request, ok && (len(node) == 0 || string(node) == e.self)
}

// unknownKind refuses a request without a handler.
const unknownKind = "unknown RPC method; the node may run an older version"

// HandleCall dispatches a request to its handler or to Raft.
func (e *Endpoint) HandleCall(ctx context.Context, request []byte) ([]byte, error) {
	isRaft := len(request) > 0 && request[0] <= raftgroup.KindLast
	stamped := isStamped(request)
	request, mine := e.cutRecipient(request)
	switch {
	case !mine && isRaft:
		return nil, errWrongRecipient
	case !mine:
		return append([]byte{statusRefused}, errWrongRecipient.Error()...), nil
	case isRaft:
		raft, err := e.raftHandler()
		if err != nil {
			return nil, err
		}
		return raft.HandleCall(ctx, request)
	case stamped:
		var s stamp
		request, s = cutStamp(request)
		if response := e.received.admit(s); response != nil {
			return response, nil
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.running.Context(), cancel)()
	return e.dispatch(ctx, request), nil
}

// dispatch passes a request to its handler, and returns the whole response. ctx must end when the endpoint closes.
func (e *Endpoint) dispatch(ctx context.Context, request []byte) []byte {
	if len(request) == 0 || e.handlers[request[0]] == nil {
		return append([]byte{statusRefused}, unknownKind...)
	}
	if !e.running.Enter() {
		return append([]byte{statusRefused}, "the node is stopping"...)
	}
	defer e.running.Leave()
	return encodeResponse(e.handlers[request[0]](ctx, request[1:]))
}

// encodeResponse returns the whole response for the result of a handler.
func encodeResponse(response []byte, err error) []byte {
	switch {
	case errors.Is(err, raftgroup.ErrUnreachable):
		return append([]byte{statusRefused}, err.Error()...)
	case err != nil:
		return append([]byte{statusFailed}, err.Error()...)
	}
	return response
}

// HandleStream passes a stream to Raft, the only user of streams, or relays it.
func (e *Endpoint) HandleStream(ctx context.Context, request []byte, body io.Reader) ([]byte, error) {
	request, mine := e.cutRecipient(request)
	if !mine {
		return nil, errWrongRecipient
	}
	if len(request) > 0 && Kind(request[0]) == Relay {
		return encodeResponse(e.handleRelayStream(ctx, request[1:], body)), nil
	}
	raft, err := e.raftHandler()
	if err != nil {
		return nil, err
	}
	return raft.HandleStream(ctx, request, body)
}

// HandlePeerDown tells Raft that the node at an address is down.
func (e *Endpoint) HandlePeerDown(addr string) {
	raft, _ := e.raftHandler()
	h, ok := raft.(raftgroup.PeerDownHandler)
	if !ok {
		return
	}
	for node, at := range *e.addresses.Load() {
		if at == addr && node != e.self {
			h.HandlePeerDown(node)
		}
	}
}

func (e *Endpoint) raftHandler() (raftgroup.NetworkHandler, error) {
	if raft := e.raft.Load(); raft != nil {
		return *raft, nil
	}
	return nil, errors.New("the node does not accept Raft messages yet")
}

// Raft returns the network for the Raft groups, in which addresses are node IDs. Its Call and
// Stream take ownership of the request.
func (e *Endpoint) Raft() raftgroup.Network { return raftView{e} }

type raftView struct{ e *Endpoint }

var _ raftgroup.RoundTripper = raftView{}

func (v raftView) LocalAddr() string                { return v.e.self }
func (v raftView) Serve(r raftgroup.NetworkHandler) { v.e.raft.Store(&r) }

func (v raftView) RoundTrip(node string) time.Duration { return v.e.RoundTrip(node) }

func (v raftView) Call(ctx context.Context, node string, request []byte) ([]byte, error) {
	addr, err := v.e.address(node)
	if err != nil {
		return nil, err
	}
	return v.e.exchange(ctx, addr, node, appendRecipient(request, node))
}

func (v raftView) Stream(ctx context.Context, node string, request []byte, body io.Reader) ([]byte, error) {
	addr, err := v.e.address(node)
	if err != nil {
		return nil, err
	}
	return v.e.stream(ctx, addr, node, request, body)
}
