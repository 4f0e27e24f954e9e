package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/raftgroup"
)

// Call classes. Each has its own limits, so that other calls cannot crowd out Raft heartbeats, and
// long polls cannot crowd out short calls.
const (
	classRaft = iota
	classOther
	classWait
	classes
)

func classOf(request []byte) int {
	if len(request) > 0 && request[0] >= raftgroup.KindFirst && request[0] <= raftgroup.KindLast {
		return classRaft
	}
	if len(request) > 0 && request[0] >= raftgroup.KindWait {
		return classWait
	}
	return classOther
}

const readBufferBytes = 64 << 10

// clientConn is a connection that carries this node's calls to a peer.
type clientConn struct {
	p         *peer
	lane      *lane
	s         secured
	w         *writer
	responded atomic.Bool // set by the first response
	// largeAt is when bytes of a large response last arrived, or nil.
	largeAt atomic.Pointer[time.Time]

	mu       sync.Mutex
	err      error // why the connection ended
	lastID   uint64
	pending  map[uint64]*call
	inFlight [classes]int
	free     []*call
	// owedSince is when the first call was abandoned after the last response, or zero.
	owedSince time.Time
}

// call is a request that waits for its response.
type call struct {
	done  chan answer // capacity 1; reused by later calls
	class int
	alone bool // no other short call was in flight when it began
}

type answer struct {
	body []byte
	err  error
}

// freeCallsMax limits the calls that a connection keeps for reuse. Reuse saves a quarter of the CPU time
// of concurrent calls (BenchmarkCall).
const freeCallsMax = 256

func newClientConn(l *lane, s secured) *clientConn {
	return &clientConn{p: l.p, lane: l, s: s, w: newWriter(s, l.limits()), pending: map[uint64]*call{}}
}

// run reads responses until the connection ends.
func (l *clientConn) run() {
	err := l.w.runWith(l.s.raw, l.read)
	l.fail(err)
	l.p.n.drop(l.s.raw)
	l.lane.lost(l, err)
	if l.p.n.ctx.Err() != nil {
		return
	}
	if l.lane.kind == laneControl {
		l.p.lanes[laneBulk].disconnect()
	}
	l.p.checkDown()
	log := l.p.n.log.Warn().Err(err)
	if errors.Is(err, net.ErrClosed) {
		log = l.p.n.log.Info() // closed locally
	}
	log.Str("peer", l.p.addr).Str("lane", laneNames[l.lane.kind]).Msg("outgoing peer connection closed")
}

func (l *clientConn) read() error {
	r := frameReader{src: bufio.NewReaderSize(l.s.conn, readBufferBytes), max: l.p.n.cfg.Limits.FrameBytesMax}
	if l.lane.kind != laneControl {
		r.onLarge = func() { l.largeAt.Store(new(time.Now())) }
	}
	for {
		f, err := r.next(nil)
		if err != nil {
			return err
		}
		if err := l.s.checkStrength(l.p.n.cfg.ClusterVersion); err != nil {
			return err // The connection is older than the upgrade.
		}
		if f.kind != kindResponse || len(f.payload) < statusBytes {
			return fmt.Errorf("%w: kind %d, %d bytes", errMalformed, f.kind, len(f.payload))
		}
		l.deliver(f.id, readResponse(f.payload))
	}
}

// deliver passes a response to its caller, if that is still waiting.
func (l *clientConn) deliver(id uint64, a answer) {
	if !l.responded.Swap(true) {
		l.lane.markHealthy()
	}
	l.mu.Lock()
	c := l.remove(id)
	l.owedSince = time.Time{}
	l.mu.Unlock()
	if c != nil {
		c.done <- a
	}
}

// remove requires l.mu.
func (l *clientConn) remove(id uint64) *call {
	c := l.pending[id]
	if c != nil {
		delete(l.pending, id)
		l.inFlight[c.class]--
	}
	return c
}

// fail fails all pending and future calls.
func (l *clientConn) fail(err error) {
	l.mu.Lock()
	if l.err == nil {
		l.err = fmt.Errorf("%w: %s: %w", ErrConnectionLost, l.p.addr, err)
	}
	pending := l.pending
	l.pending = map[uint64]*call{}
	l.inFlight = [classes]int{}
	err = l.err
	l.mu.Unlock()
	for _, c := range pending {
		c.done <- answer{err: err}
	}
}

// call sends a request and waits for the response. If sent is false, the caller may retry on
// another connection.
func (l *clientConn) call(ctx context.Context, request []byte) (response []byte, sent bool, err error) {
	if len(request) > l.p.n.cfg.Limits.FrameBytesMax-overheadBytes-deadlineBytes {
		return nil, true, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(request))
	}
	remaining, ok := remainingMillis(ctx)
	if !ok {
		return nil, true, unreachable(l.p.addr, context.DeadlineExceeded) // Nothing was sent.
	}
	id, c, err := l.begin(classOf(request))
	if err != nil {
		return nil, errors.Is(err, ErrBusy), unreachable(l.p.addr, err)
	}
	var prefix [deadlineBytes]byte
	binary.LittleEndian.PutUint32(prefix[:], remaining)
	if err := l.w.send(kindRequest, id, prefix[:], request, c.alone); err != nil {
		l.abandon(id, c)
		return nil, errors.Is(err, ErrBusy), unreachable(l.p.addr, err)
	}
	select {
	case a := <-c.done:
		l.recycle(c)
		return a.body, true, a.err
	case <-ctx.Done():
		if a, answered := l.awaitBacklog(ctx, c); answered {
			l.recycle(c)
			return a.body, true, a.err
		}
		if a, answered := l.abandon(id, c); answered {
			return a.body, true, a.err
		}
		// If this frame is lost, the deadline ends the request at the peer.
		_ = l.w.send(kindCancel, id, nil, nil, false)
		return nil, true, ctx.Err()
	}
}

// backlogStall is how long large responses may pause before the calls behind them time out.
const backlogStall = time.Second

// awaitBacklog keeps a call whose deadline has passed waiting while large responses arrive. The
// deadline has also ended its handler, so its response is one of them or is queued behind them.
// A retry would only add to the queue.
func (l *clientConn) awaitBacklog(ctx context.Context, c *call) (a answer, answered bool) {
	for errors.Is(ctx.Err(), context.DeadlineExceeded) {
		at := l.largeAt.Load()
		if at == nil || time.Since(*at) >= backlogStall {
			break
		}
		select {
		case a = <-c.done:
			return a, true
		case <-time.After(backlogStall - time.Since(*at)):
		}
	}
	return a, false
}

// begin registers a call and returns its id.
func (l *clientConn) begin(class int) (uint64, *call, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return 0, nil, l.err
	}
	if l.inFlight[class] >= l.p.n.cfg.Limits.inFlight(class) {
		return 0, nil, ErrBusy
	}
	var c *call
	if last := len(l.free) - 1; last >= 0 {
		c, l.free = l.free[last], l.free[:last]
	} else {
		c = &call{done: make(chan answer, 1)}
	}
	c.class, c.alone = class, l.inFlight[classRaft]+l.inFlight[classOther] == 0
	l.inFlight[class]++
	l.lastID++
	l.pending[l.lastID] = c
	return l.lastID, c, nil
}

// abandon unregisters a call. It returns the response if one has arrived meanwhile.
func (l *clientConn) abandon(id uint64, c *call) (a answer, answered bool) {
	l.mu.Lock()
	answered = l.remove(id) == nil
	if !answered {
		l.closeIfSilent()
	}
	l.mu.Unlock()
	if answered {
		a = <-c.done // The goroutine that removed the call sends at once.
	}
	l.recycle(c)
	return a, answered
}

// closeIfSilent is called for each abandoned call, and requires l.mu. The peer responds even to such a call, as soon as its
// handler has ended. If no response at all follows, the connection is of no use. TCP does not notice that behind a
// proxy, which still acknowledges the requests.
func (l *clientConn) closeIfSilent() {
	limit, large := l.lane.limits().WriteTimeout, l.largeAt.Load()
	recent := time.Now().Add(-limit)
	switch {
	case l.owedSince.IsZero():
		l.owedSince = time.Now()
	case l.owedSince.After(recent):
	case large != nil && large.After(recent) || l.w.busySince(recent): // The response waits behind a large frame.
	default:
		l.w.fail(fmt.Errorf("no response for %v", limit)) // The writer closes the connection.
	}
}

func (l *clientConn) recycle(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.free) < freeCallsMax {
		l.free = append(l.free, c)
	}
}

// remainingMillis returns the time until the deadline of ctx, rounded up, or 0 if there is none. It
// returns false if the deadline has passed.
func remainingMillis(ctx context.Context) (uint32, bool) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0, true
	}
	left := time.Until(deadline)
	if left <= 0 {
		return 0, false
	}
	ms := (left + time.Millisecond - 1) / time.Millisecond
	return uint32(min(ms, math.MaxUint32)), true
}
