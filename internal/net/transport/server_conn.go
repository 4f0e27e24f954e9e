package transport

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/raftgroup"
)

// serverConn is a connection that carries a peer's calls to this node. Its reader never waits for a
// handler that may block. Each such request runs on its own goroutine, and those beyond the limits get statusBusy.
type serverConn struct {
	n *Network
	s secured
	w *writer

	ctx     context.Context // parent of all requests; ends with the connection
	cancel  context.CancelFunc
	workers *workerpool.Pool[job]
	called  atomic.Bool // a request has arrived since the last Network.TakeCallers

	mu      sync.Mutex
	running map[uint64]context.CancelFunc
	handled [classes]int
	bytes   int // size of the requests being handled
}

// job is a request to be handled.
type job struct {
	ctx     context.Context
	id      uint64
	class   int
	request []byte
}

func newServerConn(n *Network, s secured) *serverConn {
	ss := &serverConn{n: n, s: s, w: newWriter(s, n.cfg.Limits), running: map[uint64]context.CancelFunc{}}
	ss.ctx, ss.cancel = context.WithCancel(n.ctx)
	ss.workers = workerpool.New(ss.ctx, ss.handle)
	return ss
}

// run serves the connection until it ends and then waits for all handlers.
func (s *serverConn) run() {
	s.n.served.Store(s, nil)
	err := s.w.runWith(s.s.raw, s.read)
	s.n.served.Delete(s)
	s.cancel()
	s.workers.Wait()
	// net.ErrClosed means a local close.
	if err != io.EOF && !errors.Is(err, net.ErrClosed) && s.n.ctx.Err() == nil {
		s.n.log.Warn().Err(err).Str("node", s.s.ident.node).Str("peer", s.s.ident.addr).Msg("incoming peer connection failed")
	}
}

func (s *serverConn) read() error {
	r := frameReader{src: bufio.NewReaderSize(s.s.conn, readBufferBytes), max: s.n.cfg.Limits.FrameBytesMax}
	for {
		f, err := r.next(nil)
		if err != nil {
			return err
		}
		version := s.n.cfg.ClusterVersion
		if err := cmp.Or(checkDialer(s.s.version, s.s.ident, version), s.s.checkStrength(version)); err != nil {
			return err // The connection is older than the upgrade.
		}
		switch {
		case f.kind == kindRequest && len(f.payload) >= deadlineBytes:
			err = s.take(f)
		case f.kind == kindCancel && len(f.payload) == 0:
			s.cancelCall(f.id)
		default:
			err = fmt.Errorf("%w: kind %d, %d bytes", errMalformed, f.kind, len(f.payload))
		}
		if err != nil {
			return err
		}
	}
}

// take dispatches a request or responds with statusBusy.
func (s *serverConn) take(f frame) error {
	s.called.Store(true)
	j := job{id: f.id, request: f.payload[deadlineBytes:]}
	if len(j.request) > 0 && raftgroup.NeverBlocks(j.request[0]) {
		status, body := s.call(s.ctx, j.request)
		return s.answer(j.id, status, body, true)
	}
	j.class = classOf(j.request)
	admitted, err := s.admit(&j, binary.LittleEndian.Uint32(f.payload))
	if err != nil {
		return err
	}
	if !admitted {
		return s.answer(f.id, statusBusy, nil, false)
	}
	s.workers.Go(j)
	return nil
}

// admit registers a request and sets its context. It returns false if a limit is reached, and an
// error for a duplicate id.
func (s *serverConn) admit(j *job, remaining uint32) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running[j.id] != nil {
		return false, fmt.Errorf("%w: duplicate request id %d", errMalformed, j.id)
	}
	l := s.n.cfg.Limits
	if s.handled[j.class] >= l.inFlight(j.class) || s.bytes > 0 && s.bytes+len(j.request) > l.HandledBytesMax {
		return false, nil
	}
	var cancel context.CancelFunc
	j.ctx, cancel = contextFor(s.ctx, remaining)
	s.running[j.id] = cancel
	s.handled[j.class]++
	s.bytes += len(j.request)
	return true, nil
}

// contextFor returns a request's context, which has the caller's deadline.
func contextFor(parent context.Context, remainingMillis uint32) (context.Context, context.CancelFunc) {
	if remainingMillis == 0 {
		return context.WithCancel(parent)
	}
	return context.WithTimeout(parent, time.Duration(remainingMillis)*time.Millisecond)
}

func (s *serverConn) handle(j job) {
	size := len(j.request)
	status, body := s.call(j.ctx, j.request)
	last := s.finish(j.id, j.class, size)
	_ = s.answer(j.id, status, body, last) // An error closes the connection, which fails the call.
}

func (s *serverConn) call(ctx context.Context, request []byte) (status byte, body []byte) {
	response, err := (*s.n.handler.Load()).HandleCall(ctx, request)
	return toResponse(response, err, s.n.cfg.Limits.FrameBytesMax)
}

// finish unregisters a request, and reports whether no short call remains.
func (s *serverConn) finish(id uint64, class, size int) (last bool) {
	s.mu.Lock()
	cancel := s.running[id]
	delete(s.running, id)
	s.handled[class]--
	s.bytes -= size
	last = s.handled[classRaft]+s.handled[classOther] == 0
	s.mu.Unlock()
	cancel()
	return last
}

func (s *serverConn) cancelCall(id uint64) {
	s.mu.Lock()
	cancel := s.running[id]
	s.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// answer queues a response. It closes the connection if the peer does not read its responses.
func (s *serverConn) answer(id uint64, status byte, body []byte, alone bool) error {
	err := s.w.send(kindResponse, id, []byte{status}, body, alone)
	if err != nil {
		_ = s.s.raw.Close()
	}
	return err
}
