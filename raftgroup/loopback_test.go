package raftgroup

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
)

// Loopback is a single-node network for tests. Calls to any other address fail.
type Loopback struct {
	addr    string
	handler atomic.Pointer[NetworkHandler]
}

// NewLoopback returns the network of a single node.
func NewLoopback(addr string) *Loopback { return &Loopback{addr: addr} }

var _ Network = (*Loopback)(nil)

// LocalAddr returns the address passed to NewLoopback.
func (l *Loopback) LocalAddr() string { return l.addr }

// Serve sets the handler.
func (l *Loopback) Serve(h NetworkHandler) { l.handler.Store(&h) }

// Call handles the request synchronously if addr is the local address.
func (l *Loopback) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	h, err := l.route(ctx, addr)
	if err != nil {
		return nil, err
	}
	return h.HandleCall(ctx, append([]byte(nil), request...))
}

// Stream handles the request synchronously if addr is the local address.
func (l *Loopback) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	h, err := l.route(ctx, addr)
	if err != nil {
		return nil, err
	}
	return h.HandleStream(ctx, append([]byte(nil), request...), contextReader{ctx, body})
}

func (l *Loopback) route(ctx context.Context, addr string) (NetworkHandler, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	h := l.handler.Load()
	if addr != l.addr || h == nil {
		return nil, fmt.Errorf("%w: %s from %s", ErrUnreachable, addr, l.addr)
	}
	return *h, nil
}

// contextReader fails once its context has ended.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}
