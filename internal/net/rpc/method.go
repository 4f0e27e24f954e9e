package rpc

import (
	"context"
	"encoding/json"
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

// Message is a pointer to a request or response type that has its own encoding.
type Message[T any] interface {
	*T
	encoding
}

type encoding interface {
	// Append appends the encoding of the message to b.
	Append(b []byte) []byte
	// Decode reads the whole message from d, and calls d.Fail if a value is invalid.
	Decode(d *codec.Decoder)
}

// appendMessage appends the message that m points to. It panics if its type has no encoding.
func appendMessage(b []byte, m any) []byte {
	if own, ok := m.(encoding); ok {
		return own.Append(b)
	}
	body, err := json.Marshal(m)
	if err != nil {
		panic(err)
	}
	return append(b, body...)
}

// decodeMessage decodes all of body into the message that m points to.
func decodeMessage(body []byte, m any) error {
	own, ok := m.(encoding)
	if !ok {
		return json.Unmarshal(body, m)
	}
	d := codec.NewDecoder(body)
	own.Decode(d)
	return d.End()
}

// Method binds a Kind to its request and response types.
type Method[Req, Resp any] struct{ kind Kind }

// NewMethod returns the method with number k. Callers name only the first two type parameters:
//
//	var wallClock = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.WallClock)
func NewMethod[Req, Resp any, PReq Message[Req], PResp Message[Resp]](k Kind) Method[Req, Resp] {
	return Method[Req, Resp]{k}
}

// NewJSONMethod is like NewMethod, but encodes a type that is not a Message as JSON.
func NewJSONMethod[Req, Resp any](k Kind) Method[Req, Resp] { return Method[Req, Resp]{k} }

// Call calls the method on a node. An error that matches raftgroup.ErrUnreachable proves that the
// node changed nothing. A RemoteError comes from the handler. After any other error, the handler
// may or may not have run.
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
	body, err := e.send(ctx, addr, node, appendMessage(append(make([]byte, 0, 128), byte(m.kind)), req))
	if err != nil {
		return zero, err
	}
	if decodeMessage(body, &resp) != nil {
		return zero, ErrBadResponse
	}
	return resp, nil
}

// Handle registers f as the method's handler. The endpoint refuses a malformed request without
// calling f. An error of f reaches the caller as a RemoteError, unless it was made by Refuse or
// otherwise matches raftgroup.ErrUnreachable. Handle must be called before Endpoint.Serve.
func (m Method[Req, Resp]) Handle(e *Endpoint, f func(context.Context, Req) (Resp, error)) {
	e.register(m.kind, func(ctx context.Context, body []byte) ([]byte, error) {
		var req Req
		if decodeMessage(body, &req) != nil {
			return nil, Refuse(ErrBadRequest)
		}
		resp, err := f(ctx, req)
		if err != nil {
			return nil, err
		}
		return appendMessage([]byte{statusOK}, &resp), nil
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
