// Package longpoll implements subscriptions at another node by long polling.
//
// A subscription has two sides: a Subscription on the client node and a Session on the server
// node. The client opens the session with its first request, and then keeps one poll in flight,
// which the server holds until it has data or the poll's timeout passes. An idle subscription
// therefore costs one RPC per timeout. The package manages the life cycle of both sides, and its
// users supply the payload.
//
// Invariants:
//
//  1. A Server holds at most one session per client node. Opening a session ends the previous one.
//  2. A session is never resumed. After any failed request the client ends the subscription, and
//     a later one has a new number. So a response that is lost is always followed by OnLost.
//  3. Each side calls OnLost exactly once per session. Users restore consistency there.
//  4. A session that receives no request for its TTL expires.
//
// By invariant 2, a request that arrives after its caller has given up belongs to an ended subscription.
// If it is a first request, it replaces the node's current session, whose client then gets OnLost. A
// second copy of a request can belong to the current session, so users need Method.Once or
// Session.Repeated.
package longpoll

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
)

// ErrUnknownSession reports that the server does not have the session: it has expired, was
// replaced, or the server has restarted.
var ErrUnknownSession = errors.New("the subscription has ended at the other node")

// ID identifies a session. It is the first field of every request.
type ID struct {
	// Node is the ID of the client node.
	Node   string
	Number uint64
}

// Method is an RPC method of a subscription. It carries ErrUnknownSession from the handler to the
// caller.
type Method[Req, Resp any] struct {
	rpc rpc.Method[Req, response[Resp]]
}

// NewMethod is like rpc.NewMethod.
func NewMethod[Req, Resp any](k rpc.Kind) Method[Req, Resp] {
	codec.Register(visitResponse[Resp])
	return Method[Req, Resp]{rpc.NewMethod[Req, response[Resp]](k)}
}

// Once is like rpc.Method.Once.
func (m Method[Req, Resp]) Once() Method[Req, Resp] { return Method[Req, Resp]{m.rpc.Once()} }

// Call calls the method on a node and waits at most timeout for the response.
func (m Method[Req, Resp]) Call(ctx context.Context, e *rpc.Endpoint, node string, timeout time.Duration, req Req) (Resp, error) {
	resp, err := m.rpc.CallWithin(ctx, e, node, timeout, req)
	if resp.unknown {
		err = ErrUnknownSession
	}
	return resp.payload, err
}

// Handle registers f as the method's handler.
func (m Method[Req, Resp]) Handle(e *rpc.Endpoint, f func(context.Context, Req) (Resp, error)) {
	m.rpc.Handle(e, func(ctx context.Context, req Req) (response[Resp], error) {
		payload, err := f(ctx, req)
		if errors.Is(err, ErrUnknownSession) {
			return response[Resp]{unknown: true}, nil
		}
		return response[Resp]{payload: payload}, err
	})
}

// response is encoded as 1 for an unknown session, or as 0 followed by the payload.
type response[T any] struct {
	unknown bool
	payload T
}

func visitResponse[T any](w *codec.Wire, m *response[T]) {
	w.Bool(&m.unknown)
	if !m.unknown {
		w.Value(&m.payload)
	}
}
