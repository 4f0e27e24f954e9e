package simnet

import (
	"context"
	"io"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/raftgroup"
)

// Node is one node's endpoint.
type Node struct {
	net  *Net
	addr string

	// net.mu guards these fields. life ends when the node goes down.
	life    context.Context
	stop    context.CancelFunc
	handler raftgroup.NetworkHandler
}

var _ raftgroup.Network = (*Node)(nil)

// LocalAddr returns the node's address.
func (s *Node) LocalAddr() string { return s.addr }

// Serve sets the handler.
func (s *Node) Serve(h raftgroup.NetworkHandler) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.handler = h
}

type result struct {
	response []byte
	err      error
}

// Call sends a request.
func (s *Node) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	sess, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	defer sess.close()
	if len(request) > 0 && request[0] > raftgroup.KindLast {
		sess.resetBy = addr
	}
	f := s.net.draw(s.addr, addr, len(request), false)
	if s.net.heldBack(ctx, addr, request, f.lost) {
		f.lost = true
	}
	if f.again && request[0] <= raftgroup.KindLast {
		s.handleAgain(addr, request, f.late)
	}
	if err := sess.carry(f.lost, f.delay); err != nil {
		return nil, err
	}
	answer := make(chan result, 1)
	err = s.net.deliver(sess.handlerContext(addr), addr, answer, func(ctx context.Context, h raftgroup.NetworkHandler) ([]byte, error) {
		return h.HandleCall(ctx, clone(request))
	})
	if err != nil {
		return nil, err
	}
	return sess.await(addr, answer, false)
}

// handleAgain delivers a late duplicate of the request, even if the caller has stopped waiting.
func (s *Node) handleAgain(addr string, request []byte, late time.Duration) {
	request = clone(request)
	s.net.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.net.tasks.Context(), lateTimeout)
		defer cancel()
		if !clock.Pause(ctx, late) || s.net.isCut(s.addr, addr) {
			return
		}
		err := s.net.deliver(ctx, addr, make(chan result, 1), func(ctx context.Context, h raftgroup.NetworkHandler) ([]byte, error) {
			s.net.note(func(c *Counters) { c.Duplicated++ })
			return h.HandleCall(ctx, request)
		})
		_ = err // Losing a duplicate is harmless.
	})
}

// Stream sends a request followed by body.
func (s *Node) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	sess, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	defer sess.close()
	f := s.net.draw(s.addr, addr, chunkBytes, true)
	if err := sess.carry(f.lost, f.delay); err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	defer context.AfterFunc(sess.ctx, func() { _ = w.CloseWithError(ErrReset) })()
	answer := make(chan result, 1)
	err = s.net.deliver(sess.ctx, addr, answer, func(ctx context.Context, h raftgroup.NetworkHandler) ([]byte, error) {
		defer context.AfterFunc(ctx, func() { _ = w.CloseWithError(ErrReset) })()
		response, err := h.HandleStream(ctx, clone(request), r)
		_ = r.CloseWithError(errHandled)
		return response, err
	})
	if err != nil {
		return nil, err
	}
	switch err := s.pump(sess, addr, w, body, f); err {
	case nil:
		return sess.await(addr, answer, true)
	case errBroken: // Give the receiver time to mistake the interruption for the end.
		_, _ = sess.await(addr, answer, true)
		return nil, ErrReset
	default:
		_ = w.CloseWithError(err)
		return nil, err
	}
}

// deliver runs the handler on a new goroutine. Its context ends with the caller's and when the
// receiver goes down. The result is sent to answer, which needs capacity 1. A receiver that went
// down returns ErrReset.
func (n *Net) deliver(
	ctx context.Context, addr string, answer chan<- result, handle func(context.Context, raftgroup.NetworkHandler) ([]byte, error),
) error {
	life, h, err := n.receiver(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	unlink := context.AfterFunc(life, cancel)
	started := n.tasks.Go(func() {
		defer cancel()
		defer unlink()
		response, err := handle(ctx, h)
		if life.Err() != nil {
			response, err = nil, ErrReset
		}
		answer <- result{clone(response), err}
	})
	if !started {
		cancel()
		return ErrClosed
	}
	return nil
}

func (n *Net) receiver(addr string) (context.Context, raftgroup.NetworkHandler, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	node := n.nodes[addr]
	if node == nil || node.handler == nil || node.life.Err() != nil {
		n.counters.Refused++
		return nil, nil, ErrDown
	}
	return node.life, node.handler, nil
}

func clone(b []byte) []byte { return append([]byte(nil), b...) }
