package server

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/workerpool"
)

// Server accepts connections on any number of listeners. Create it with New.
type Server struct {
	live        live
	cfg         Config
	handler     Handler
	count       counters
	open        atomic.Int64 // the number of open connections
	lastID      atomic.Int64
	input       budget
	spare       budget       // large buffers that are kept between batches
	pushedBytes atomic.Int64 // unsent pushed data of all connections
	// sampled logs one line per second, so that clients cannot flood the log.
	sampled zerolog.Logger

	base       context.Context // cancelled when Shutdown times out
	abort      context.CancelCauseFunc
	wakers     *workerpool.Pool[*conn] // resumes parked connections
	drain      context.Context         // cancelled when Shutdown begins
	beginDrain context.CancelFunc
	draining   atomic.Bool // mirrors drain and is cheaper to check

	mu        sync.Mutex
	listeners map[net.Listener]struct{}
	conns     map[int64]*conn
	running   sync.WaitGroup // accept loops, connections and rejections; no Add after draining is set
	rejecting chan struct{}  // a semaphore for concurrent rejections

	openPollerOnce  sync.Once
	closePollerOnce sync.Once
	poller          *poller // nil before the first use, or if unsupported
}

// rejectionsMax is how many rejected clients are sent the error concurrently. Further ones are
// closed without a reply.
const rejectionsMax = 64

// New returns a server that opens a session with the handler for each connection. It starts no
// goroutine.
func New(cfg Config, handler Handler) *Server {
	s := &Server{
		cfg: cfg.withDefaults(), handler: handler,
		listeners: map[net.Listener]struct{}{}, conns: map[int64]*conn{},
		rejecting: make(chan struct{}, rejectionsMax),
	}
	s.sampled = s.cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Second})
	s.input.max = s.cfg.InputBytesMax
	s.spare.max = s.cfg.InputBytesMax / 16
	s.live.init(&s.cfg)
	s.base, s.abort = context.WithCancelCause(context.Background())
	s.drain, s.beginDrain = context.WithCancel(context.Background())
	s.wakers = workerpool.New(s.drain.Done(), func(c *conn) { c.work(c.unpark) })
	return s
}

// Shutdown stops accepting, lets running batches finish, sends their replies and closes all
// connections. It interrupts suspended commands immediately. If ctx ends first, Shutdown aborts the
// connections, cancels the sessions' contexts and returns ctx.Err(). It returns only after every
// session is closed, so a session that ignores its context delays it. It may be called more than
// once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopAccepting()
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		s.openPollerOnce.Do(func() {})
		if s.poller != nil {
			s.closePollerOnce.Do(s.poller.close)
		}
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	s.abort(ErrClosed)
	for _, c := range s.connections() {
		c.end(ErrClosed)
	}
	<-done
	return ctx.Err()
}

// stopAccepting closes the listeners and wakes the connections that wait for a command.
func (s *Server) stopAccepting() {
	s.mu.Lock()
	s.draining.Store(true)
	listeners := s.listeners
	s.listeners = map[net.Listener]struct{}{}
	s.mu.Unlock()
	s.beginDrain()
	for ln := range listeners {
		ln.Close()
	}
	for _, c := range s.connections() {
		c.raw.SetReadDeadline(longAgo)
		c.interruptSuspended(ErrClosed)
	}
}

func (s *Server) connections() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*conn, 0, len(s.conns))
	for _, c := range s.conns {
		all = append(all, c)
	}
	return all
}

// begin registers a task that Shutdown waits for, and calls register under the mutex. It returns
// false if Shutdown has begun.
func (s *Server) begin(register func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Load() {
		return false
	}
	s.running.Add(1)
	register()
	return true
}

// warn logs a rate-limited warning about a connection.
func (s *Server) warn(c *conn, what string) {
	s.sampled.Warn().Int64("connection", c.id).Str("remote", address(c.nc.RemoteAddr())).Msg(what)
}

// forget unregisters a connection that has ended.
func (s *Server) forget(c *conn) {
	s.mu.Lock()
	delete(s.conns, c.id)
	s.mu.Unlock()
	s.open.Add(-1)
	s.running.Done()
}
