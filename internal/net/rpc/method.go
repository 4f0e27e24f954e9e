package rpc

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/raftgroup"
)

var (
	// ErrBadRequest reports that a request cannot be decoded or is invalid.
	ErrBadRequest = errors.New("malformed RPC request")
	// ErrBadResponse reports that a response cannot be decoded. The handler may have run.
	ErrBadResponse = errors.New("malformed RPC response")
)

// Refuse marks a handler's error as one that occurred before the handler changed anything. The
// caller receives an error that matches raftgroup.ErrUnreachable.
func Refuse(err error) error { return fmt.Errorf("%w: %w", raftgroup.ErrUnreachable, err) }

// Message is a pointer to a request or response type.
type Message[T any] interface {
	*T
	// Append appends the encoding of the message to b.
	Append(b []byte) []byte
	// Decode reads the whole message from d, and calls d.Fail if a value is invalid.
	Decode(d *codec.Decoder)
}

// Method binds a Kind to its request and response types.
type Method[Req, Resp any] struct {
	kind       Kind
	appendReq  func(*Req, []byte) []byte
	decodeReq  func(*Req, *codec.Decoder)
	appendResp func(*Resp, []byte) []byte
	decodeResp func(*Resp, *codec.Decoder)
}

// NewMethod returns the method with number k. Callers name only the first two type parameters:
//
//	var wallClock = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.WallClock)
func NewMethod[Req, Resp any, PReq Message[Req], PResp Message[Resp]](k Kind) Method[Req, Resp] {
	return Method[Req, Resp]{
		kind:       k,
		appendReq:  func(m *Req, b []byte) []byte { return PReq(m).Append(b) },
		decodeReq:  func(m *Req, d *codec.Decoder) { PReq(m).Decode(d) },
		appendResp: func(m *Resp, b []byte) []byte { return PResp(m).Append(b) },
		decodeResp: func(m *Resp, d *codec.Decoder) { PResp(m).Decode(d) },
	}
}

// Call calls the method on a node. It returns the errors of Endpoint.Call, or ErrBadResponse.
func (m Method[Req, Resp]) Call(ctx context.Context, e *Endpoint, node string, req Req) (resp Resp, err error) {
	addr, err := e.address(node)
	if err != nil {
		return resp, err
	}
	return m.call(ctx, e, addr, node, &req)
}

// CallAddress is like Call for a node whose ID is not known.
func (m Method[Req, Resp]) CallAddress(ctx context.Context, e *Endpoint, addr string, req Req) (Resp, error) {
	return m.call(ctx, e, addr, "", &req)
}

func (m Method[Req, Resp]) call(ctx context.Context, e *Endpoint, addr, node string, req *Req) (Resp, error) {
	var resp, zero Resp
	body, err := e.send(ctx, addr, node, m.appendReq(req, append(make([]byte, 0, 128), byte(m.kind))))
	if err != nil {
		return zero, err
	}
	d := codec.NewDecoder(body)
	if m.decodeResp(&resp, d); d.End() != nil {
		return zero, ErrBadResponse
	}
	return resp, nil
}

// Handle registers f as the method's handler. The endpoint refuses a malformed request without
// calling f. Handle must be called before Endpoint.Serve.
func (m Method[Req, Resp]) Handle(e *Endpoint, f func(context.Context, Req) (Resp, error)) {
	e.register(m.kind, func(ctx context.Context, body []byte) ([]byte, error) {
		var req Req
		d := codec.NewDecoder(body)
		if m.decodeReq(&req, d); d.End() != nil {
			return nil, Refuse(ErrBadRequest)
		}
		resp, err := f(ctx, req)
		if err != nil {
			return nil, err
		}
		return m.appendResp(&resp, []byte{statusOK}), nil
	})
}

// Empty is a message without fields. Decoding ignores any bytes, so a later version can add fields.
type Empty struct{}

func (*Empty) Append(b []byte) []byte  { return b }
func (*Empty) Decode(d *codec.Decoder) { d.Take(len(d.Rest())) }

// Uint is a message that consists of one uvarint.
type Uint uint64

func (m *Uint) Append(b []byte) []byte  { return codec.AppendUint(b, uint64(*m)) }
func (m *Uint) Decode(d *codec.Decoder) { *m = Uint(d.Uint()) }

// Raw is a message that consists of uninterpreted bytes, without a length prefix.
type Raw []byte

func (m *Raw) Append(b []byte) []byte  { return append(b, *m...) }
func (m *Raw) Decode(d *codec.Decoder) { *m = d.Take(len(d.Rest())) }
