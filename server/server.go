package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/async/workerpool"
)

// Server accepts connections on any number of listeners. Create it with New.
type Server struct {
	live        live
	cfg         Config
	handler     Handler
	count       counters
	open        atomic.Int64 // the number of open connections, without the reserved ones
	sentinels   atomic.Int64 // those of them on the Sentinel port
	lastID      atomic.Int64
	input       budget
	spare       budget       // large buffers that are kept between batches
	pushedBytes atomic.Int64 // unsent pushed data of all connections
	// sampled logs one line per second, so that clients cannot flood the log.
	sampled zerolog.Logger

	base   context.Context // cancelled when Shutdown times out
	abort  context.CancelCauseFunc
	wakers *workerpool.Pool[*conn] // resumes parked connections
	// tasks holds the accept loops, connections and rejections. Its context ends when Shutdown begins.
	tasks     *taskgroup.Stopper
	rejecting atomic.Int64 // the rejections in progress

	mu           sync.Mutex
	conns        map[int64]*conn
	reserved     []*Reserved // oldest first
	displaceable []*conn     // Sentinel connections in the last quarter of the places, oldest first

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
		conns: map[int64]*conn{}, tasks: taskgroup.NewStopper(context.Background()),
	}
	s.sampled = s.cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Second})
	s.input.max = s.cfg.InputBytesMax
	s.spare.max = s.cfg.InputBytesMax / 16
	s.live.init(&s.cfg)
	s.base, s.abort = context.WithCancelCause(context.Background())
	s.wakers = workerpool.New(s.tasks.Context(), func(c *conn) { c.work(c.unpark) })
	return s
}

// Shutdown stops accepting, lets running batches finish, sends their replies and closes all
// connections; see also Limits.Drain. It interrupts suspended commands immediately. If ctx ends first, Shutdown aborts the
// connections, cancels the sessions' contexts and returns ctx.Err(). It returns only after every
// session is closed, so a session that ignores its context delays it. It may be called more than
// once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopAccepting()
	done := make(chan struct{})
	go func() {
		s.tasks.Stop()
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
	for _, c := range s.connections() {
		c.end(ErrClosed) // It closes the output first, so no canceled command replies.
	}
	s.abort(ErrClosed)
	<-done
	return ctx.Err()
}

// stopAccepting closes the listeners and wakes the connections that wait for a command.
func (s *Server) stopAccepting() {
	s.tasks.Cancel()
	for _, c := range s.connections() {
		c.raw.SetReadDeadline(longAgo)
		c.interruptSuspended(ErrClosed)
	}
}

func (s *Server) connections() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.conns))
}

// draining reports whether Shutdown has begun.
func (s *Server) draining() bool { return s.tasks.Context().Err() != nil }

// register adds a connection that Shutdown waits for. It returns false if Shutdown has begun.
func (s *Server) register(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.tasks.Enter() {
		return false
	}
	s.conns[c.id] = c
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
	s.vacate(c)
	s.tasks.Leave()
}
