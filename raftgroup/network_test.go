package raftgroup

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"
)

// testNetwork connects the nodes of a test cluster. A message takes a fixed time, or is lost if its
// direction is cut.
type testNetwork struct {
	mu       sync.Mutex
	handlers map[string]NetworkHandler
	cut      map[[2]string]bool // from, to
	calls    map[byte]int       // requests by kind
	delay    time.Duration      // one way
	reported bool               // whether RoundTrip reports the delay
	before   func(from, to string, request []byte) error
}

func newWires() *testNetwork {
	return &testNetwork{handlers: map[string]NetworkHandler{}, cut: map[[2]string]bool{}, calls: map[byte]int{}, delay: time.Millisecond}
}

// testEndpoint is one node's endpoint.
type testEndpoint struct {
	w    *testNetwork
	addr string
}

var errCut = errors.New("wire is cut")

func (p testEndpoint) LocalAddr() string { return p.addr }

func (p testEndpoint) Serve(h NetworkHandler) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.w.handlers[p.addr] = h
}

func (p testEndpoint) RoundTrip(string) (d time.Duration) {
	p.w.set(func() {
		if p.w.reported {
			d = 2 * p.w.delay
		}
	})
	return d
}

// pass lets a message travel from one node to another.
func (w *testNetwork) pass(ctx context.Context, from, to string) (NetworkHandler, error) {
	var delay time.Duration
	w.set(func() { delay = w.delay })
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	w.mu.Lock()
	h, cut := w.handlers[to], w.cut[[2]string{from, to}] || w.handlers[to] == nil
	w.mu.Unlock()
	if !cut {
		return h, nil
	}
	<-ctx.Done()
	return nil, errCut
}

func (p testEndpoint) count(to string, request []byte) error {
	p.w.mu.Lock()
	p.w.calls[request[0]]++
	before := p.w.before
	p.w.mu.Unlock()
	if before != nil {
		return before(p.addr, to, request)
	}
	return nil
}

func (p testEndpoint) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if err := p.count(addr, request); err != nil {
		return nil, err
	}
	h, err := p.w.pass(ctx, p.addr, addr)
	if err != nil {
		return nil, err
	}
	response, err := h.HandleCall(ctx, append([]byte(nil), request...))
	if err != nil {
		return nil, err
	}
	_, err = p.w.pass(ctx, addr, p.addr)
	return response, err
}

func (p testEndpoint) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	if err := p.count(addr, request); err != nil {
		return nil, err
	}
	h, err := p.w.pass(ctx, p.addr, addr)
	if err != nil {
		return nil, err
	}
	response, err := h.HandleStream(ctx, append([]byte(nil), request...), body)
	if err != nil {
		return nil, err
	}
	_, err = p.w.pass(ctx, addr, p.addr)
	return response, err
}

func (w *testNetwork) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// isolate cuts a node off from all others, or heals it.
func (w *testNetwork) isolate(addr string, cut bool) {
	w.set(func() {
		for other := range w.handlers {
			if other != addr {
				w.cut[[2]string{addr, other}] = cut
				w.cut[[2]string{other, addr}] = cut
			}
		}
	})
}

func (w *testNetwork) sent(kind byte) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls[kind]
}
