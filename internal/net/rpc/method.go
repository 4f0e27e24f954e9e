package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"kahuna/internal/base/bundle"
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

// Method binds a Kind to its request and response types.
type Method[Req, Resp any] struct {
	kind Kind
	json bool
	once bool
}

// NewMethod returns the method with number k. Package codec derives the encoding of the messages from
// their declarations, so those of a release must not change.
func NewMethod[Req, Resp any](k Kind) Method[Req, Resp] { return Method[Req, Resp]{kind: k} }

// NewJSONMethod is like NewMethod, but encodes all messages except Empty, Uint and Raw as JSON.
func NewJSONMethod[Req, Resp any](k Kind) Method[Req, Resp] {
	return Method[Req, Resp]{kind: k, json: true}
}

// Once returns m with stamped requests (see once.go). A node passes each to the handler at most once, and
// none that was sent to it before it restarted. CallAddress sends no stamp.
func (m Method[Req, Resp]) Once() Method[Req, Resp] {
	m.once = true
	return m
}

// alwaysBinary reports whether m points to one of this package's messages.
func alwaysBinary(m any) bool {
	switch m.(type) {
	case *Empty, *Uint, *Raw:
		return true
	}
	return false
}

// appendMessage appends the message that m points to. It panics if its type has no encoding.
func appendMessage(b []byte, m any, asJSON bool) []byte {
	if !asJSON || alwaysBinary(m) {
		return codec.Append(b, m)
	}
	body, err := json.Marshal(m)
	if err != nil {
		panic(err)
	}
	return append(b, body...)
}

func decodeMessage[T any](body []byte, asJSON bool) (T, error) {
	if !asJSON || alwaysBinary((*T)(nil)) {
		return codec.Decode[T](body)
	}
	var m T
	err := json.Unmarshal(body, &m)
	return m, err
}

// Call calls the method on a node. An error that matches raftgroup.ErrUnreachable proves that the
// node changed nothing. A RemoteError comes from the handler. After any other error, the handler
// may or may not have run.
func (m Method[Req, Resp]) Call(ctx context.Context, e *Endpoint, node string, req Req) (Resp, error) {
	return m.CallIn(ctx, e, nil, node, req)
}

// CallIn is Call as a part of a bundle, if the reservation permits that. It may be nil.
func (m Method[Req, Resp]) CallIn(ctx context.Context, e *Endpoint, in *bundle.Reservation, node string, req Req) (Resp, error) {
	return m.decode(e.sendIn(ctx, in, node, m.encode(&req), m.once))
}

// CallAddress is like Call for a node whose ID is not known.
func (m Method[Req, Resp]) CallAddress(ctx context.Context, e *Endpoint, addr string, req Req) (Resp, error) {
	return m.decode(e.send(ctx, addr, "", m.encode(&req), m.once))
}

func (m Method[Req, Resp]) encode(req *Req) []byte {
	return appendMessage(append(make([]byte, 0, 128), byte(m.kind)), req, m.json)
}

func (m Method[Req, Resp]) decode(body []byte, err error) (Resp, error) {
	var zero Resp
	if err != nil {
		return zero, err
	}
	resp, err := decodeMessage[Resp](body, m.json)
	if err != nil {
		return zero, ErrBadResponse
	}
	return resp, nil
}

// Handle registers f as the method's handler. The endpoint refuses a malformed request without
// calling f. An error of f reaches the caller as a RemoteError, unless it was made by Refuse or
// otherwise matches raftgroup.ErrUnreachable. Handle must be called before Endpoint.Serve.
func (m Method[Req, Resp]) Handle(e *Endpoint, f func(context.Context, Req) (Resp, error)) {
	e.register(m.kind, func(ctx context.Context, body []byte) ([]byte, error) {
		req, err := decodeMessage[Req](body, m.json)
		if err != nil {
			return nil, Refuse(ErrBadRequest)
		}
		resp, err := f(ctx, req)
		if err != nil {
			return nil, err
		}
		return appendMessage([]byte{statusOK}, &resp, m.json), nil
	})
}

// Empty is a message without fields. Decoding ignores any bytes, so a later version can add fields.
type Empty struct{}

// Uint is a message that consists of one uvarint.
type Uint uint64

// Raw is a message that consists of uninterpreted bytes, without a length prefix.
type Raw []byte

func init() {
	codec.Register(func(w *codec.Wire, _ *Empty) { w.Rest(new([]byte)) })
	codec.Register(func(w *codec.Wire, m *Raw) { w.Rest((*[]byte)(m)) })
}
