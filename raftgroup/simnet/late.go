package simnet

import (
	"cmp"
	"context"
	"time"

	"kahuna/raftgroup"
)

// Request is a call that a test can deliver later.
type Request struct {
	To   string
	Body []byte
	// Timeout is the time that the caller had left, or 0 without a deadline. It starts again at each
	// delivery, because the nodes have no common clock.
	Timeout time.Duration
	// Lost reports that a fault keeps the call from its receiver.
	Lost bool
}

// Tap sees each call when it is sent, and may keep the request. If it returns true, the call is lost.
type Tap func(r Request) (holdBack bool)

// SetTap sets the network's tap, or removes it if tap is nil. Heal does not remove it.
func (n *Net) SetTap(tap Tap) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tap = tap
}

// heldBack shows a call to the tap, and returns its decision.
func (n *Net) heldBack(ctx context.Context, addr string, request []byte, lost bool) bool {
	n.mu.Lock()
	tap := n.tap
	n.mu.Unlock()
	if tap == nil {
		return false
	}
	r := Request{To: addr, Body: clone(request), Lost: lost}
	if deadline, ok := ctx.Deadline(); ok {
		r.Timeout = time.Until(deadline)
	}
	return tap(r)
}

// Deliver passes a request to the node that now has its address, whatever has become of the sender and
// of the route. It waits for the handler, and discards the response. It returns ErrDown or ErrClosed if
// no handler ran.
func (n *Net) Deliver(r Request) error {
	ctx, cancel := context.WithTimeout(n.tasks.Context(), cmp.Or(r.Timeout, lateTimeout))
	defer cancel()
	answer := make(chan result, 1)
	err := n.deliver(ctx, r.To, answer, func(ctx context.Context, h raftgroup.NetworkHandler) ([]byte, error) {
		return h.HandleCall(ctx, clone(r.Body))
	})
	if err == nil {
		<-answer
	}
	return err
}

// LoseCancellations makes a cut route also lose the news that a caller has gone. The handler then runs until
// the call's deadline, if it has one. By default, it ends with its caller.
func (n *Net) LoseCancellations() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.losesCancellations = true
}

// handlerContext returns the context of the call's handler at addr.
func (s *session) handlerContext(addr string) context.Context {
	n := s.node.net
	n.mu.Lock()
	loses := n.losesCancellations
	n.mu.Unlock()
	deadline, ok := s.ctx.Deadline()
	if !loses || !ok {
		return s.ctx
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(s.ctx), deadline)
	context.AfterFunc(s.ctx, func() {
		if !n.isCut(s.node.addr, addr) {
			cancel()
		}
	})
	return ctx
}
