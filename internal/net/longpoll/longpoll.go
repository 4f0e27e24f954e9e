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

// Append appends the encoding of the ID to b.
func (id ID) Append(b []byte) []byte {
	return codec.AppendUint(codec.AppendBytes(b, id.Node), id.Number)
}

// DecodeID reads an ID.
func DecodeID(d *codec.Decoder) ID { return ID{Node: d.Text(), Number: d.Uint()} }

// AppendTimeout appends a timeout in whole milliseconds.
func AppendTimeout(b []byte, timeout time.Duration) []byte {
	return codec.AppendUint(b, uint64(timeout.Milliseconds()))
}

// DecodeTimeout reads a timeout, which must not exceed limit.
func DecodeTimeout(d *codec.Decoder, limit time.Duration) time.Duration {
	return time.Duration(d.UintMax(uint64(limit.Milliseconds()))) * time.Millisecond
}

// Method is an RPC method of a subscription. It carries ErrUnknownSession from the handler to the
// caller.
type Method[Req, Resp any, PResp rpc.Message[Resp]] struct {
	rpc rpc.Method[Req, response[Resp, PResp]]
}

// NewMethod is like rpc.NewMethod.
func NewMethod[Req, Resp any, PReq rpc.Message[Req], PResp rpc.Message[Resp]](k rpc.Kind) Method[Req, Resp, PResp] {
	return Method[Req, Resp, PResp]{rpc.NewMethod[Req, response[Resp, PResp], PReq](k)}
}

// Call calls the method on a node and waits at most timeout for the response.
func (m Method[Req, Resp, PResp]) Call(ctx context.Context, e *rpc.Endpoint, node string, timeout time.Duration, req Req) (Resp, error) {
	resp, err := m.rpc.CallWithin(ctx, e, node, timeout, req)
	if resp.unknown {
		err = ErrUnknownSession
	}
	return resp.payload, err
}

// Handle registers f as the method's handler.
func (m Method[Req, Resp, PResp]) Handle(e *rpc.Endpoint, f func(context.Context, Req) (Resp, error)) {
	m.rpc.Handle(e, func(ctx context.Context, req Req) (response[Resp, PResp], error) {
		payload, err := f(ctx, req)
		if errors.Is(err, ErrUnknownSession) {
			return response[Resp, PResp]{unknown: true}, nil
		}
		return response[Resp, PResp]{payload: payload}, err
	})
}

// response is encoded as 1 for an unknown session, or as 0 followed by the payload.
type response[T any, P rpc.Message[T]] struct {
	unknown bool
	payload T
}

func (m *response[T, P]) Append(b []byte) []byte {
	b = codec.AppendBool(b, m.unknown)
	if m.unknown {
		return b
	}
	return P(&m.payload).Append(b)
}

func (m *response[T, P]) Decode(d *codec.Decoder) {
	m.unknown = d.Bool()
	if !m.unknown {
		P(&m.payload).Decode(d)
	}
}

// Numbers is a list of numbers with its length in front. Payloads use it for the IDs of their
// items.
type Numbers []uint64

// Append appends the encoding of the list to b.
func (m *Numbers) Append(b []byte) []byte {
	return codec.AppendUint(codec.AppendUint(b, uint64(len(*m))), *m...)
}

// Decode reads the list.
func (m *Numbers) Decode(d *codec.Decoder) {
	for range d.List() {
		*m = append(*m, d.Uint())
	}
}
