package node

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// waitSessions are the owners that wait for locks here on behalf of other nodes' clients: the other ends of those nodes' waitLinks. A
// session whose node does not ask for ends any more is over, and its owners leave.
type waitSessions struct {
	n      *Node
	mu     sync.Mutex // guards what follows; never held across a wait
	closed bool
	byNode map[string]*waitSession
}

type waitSession struct {
	n      *Node
	number uint64
	last   uint64 // the largest number of a wait so far: a message that comes twice has no effect
	polls  uint64 // the largest number of a call for ends: one that comes twice takes none, for its answer may reach nobody
	expiry *time.Timer
	gone   chan struct{} // closed when another session is in its place, or none
	signal chan struct{}

	mu    sync.Mutex // guards what follows; taken inside the partitions' tables of waiters
	waits map[uint64]*hosted
	ends  []*hosted
}

// hosted is a wait for another node.
type hosted struct {
	number    uint64
	partition uint32
	left      time.Duration // how long it may take
	waited    time.Duration // for how long the owner has waited elsewhere
	ask       *op.LockAcquire
	cancel    context.CancelFunc
	replica   *partition.Replica
	res       op.Result
	err       error
}

func newWaitSessions(n *Node) *waitSessions {
	return &waitSessions{n: n, byNode: map[string]*waitSession{}}
}

func (s *waitSessions) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for node, of := range s.byNode {
		s.drop(node, of)
	}
}

// drop ends a session; s.mu is held.
func (s *waitSessions) drop(node string, of *waitSession) {
	if of == nil || s.byNode[node] != of {
		return
	}
	delete(s.byNode, node)
	of.expiry.Stop()
	close(of.gone)
	of.mu.Lock()
	waits, ends := of.waits, of.ends
	of.waits, of.ends = nil, nil
	of.mu.Unlock()
	for _, h := range waits {
		h.cancel()
	}
	for _, h := range ends {
		of.untold(h)
	}
}

// untold gives back what was granted to an owner whom nobody will tell of it. If he waits on by another session, he asks again.
func (s *waitSession) untold(h *hosted) {
	if h.err == nil {
		s.n.lockWaits.giveBack(h.ask, &h.res)
	}
}

func (s *waitSessions) expire(node string, of *waitSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(node, of)
}

// get gives a node's session, which is kept for a while from now on; nil: there is no such one.
func (s *waitSessions) get(node string, number uint64, first bool) *waitSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := s.byNode[node]
	if first && !s.closed && (of == nil || of.number != number) {
		s.drop(node, of)
		of = &waitSession{n: s.n, number: number, gone: make(chan struct{}), signal: make(chan struct{}, 1), waits: map[uint64]*hosted{}}
		begun := of
		of.expiry = time.AfterFunc(waitSlice+pollGrace, func() { s.expire(node, begun) })
		s.byNode[node] = of
	}
	if of == nil || of.number != number {
		return nil
	}
	of.expiry.Reset(waitSlice + pollGrace)
	return of
}

// handleStand has another node's clients wait at partitions that this node leads, and others leave.
func (s *waitSessions) handleStand(_ context.Context, body []byte) ([]byte, error) {
	r := codec.NewDecoder(body)
	node, number, first := r.Text(), r.Uint(), r.Uint() == 1
	var fresh []*hosted
	for range r.Uint() {
		h := &hosted{number: r.Uint(), partition: r.Uint32(), left: time.Duration(r.Uint()) * time.Millisecond, waited: time.Duration(r.Uint())}
		var err error
		if h.ask, err = decodeLock([]byte(r.Text())); err != nil || r.Bad() || h.left <= 0 || h.waited < 0 {
			return nil, rpc.Refuse(rpc.ErrBadRequest)
		}
		fresh = append(fresh, h)
	}
	var gone []uint64
	for range r.Uint() {
		if gone = append(gone, r.Uint()); r.Bad() {
			break
		}
	}
	if r.End() != nil {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	of := s.get(node, number, first)
	if of == nil {
		return []byte{sessionUnknown}, nil
	}
	for _, h := range fresh {
		of.stand(s.n.Replica(h.partition), h)
	}
	for _, number := range gone {
		of.leave(number)
	}
	return []byte{sessionKnown}, nil
}

// stand begins a wait.
func (s *waitSession) stand(r *partition.Replica, h *hosted) {
	ctx, cancel := context.WithTimeout(context.Background(), h.left)
	h.replica, h.cancel = r, cancel
	s.mu.Lock()
	known := s.waits == nil || h.number <= s.last
	if !known {
		s.last, s.waits[h.number] = h.number, h
	}
	s.mu.Unlock()
	switch {
	case known:
		cancel()
	case r == nil:
		s.ended(h, op.Result{}, partition.ErrNotLeader)
	default:
		r.WaitThen(ctx, h.ask, h.waited, func(res op.Result, err error) { s.ended(h, res, err) })
	}
}

// ended notes how a wait has ended, unless nobody asks any more.
func (s *waitSession) ended(h *hosted, res op.Result, err error) {
	s.mu.Lock()
	there := s.waits[h.number] == h
	h.res, h.err = res, err
	if there {
		delete(s.waits, h.number)
		s.ends = append(s.ends, h)
	}
	s.mu.Unlock()
	if h.cancel(); there {
		wake(s.signal)
	} else {
		s.untold(h)
	}
}

// leave ends a wait that nobody waits for any more. Its end is told like others: the other node gives back what was granted just before.
func (s *waitSession) leave(number uint64) {
	s.mu.Lock()
	h := s.waits[number]
	s.mu.Unlock()
	if h != nil {
		h.cancel()
	}
}

// handleEnds waits for a time until some of a node's waits have ended, and tells how.
func (s *waitSessions) handleEnds(ctx context.Context, body []byte) ([]byte, error) {
	r := codec.NewDecoder(body)
	node, number, poll, slice := r.Text(), r.Uint(), r.Uint(), r.Uint()
	if r.End() != nil || slice > uint64(waitSlice.Milliseconds()) {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	of := s.get(node, number, false)
	if of == nil {
		return []byte{sessionUnknown}, nil
	}
	if !of.polled(poll) {
		return []byte{sessionKnown, 0}, nil
	}
	timer := time.NewTimer(time.Duration(slice) * time.Millisecond)
	defer timer.Stop()
	select {
	case <-of.signal:
	case <-timer.C:
	case <-of.gone:
		return []byte{sessionUnknown}, nil
	case <-ctx.Done():
	}
	if ctx.Err() != nil { // the node is gone, or its session is: also if there are ends by now, which would reach nobody
		s.expire(node, of)
		return nil, ctx.Err()
	}
	ends := of.take()
	b := binary.AppendUvarint([]byte{sessionKnown}, uint64(len(ends)))
	for _, h := range ends {
		b = appendText(binary.AppendUvarint(b, h.number), string(s.n.end(h)))
	}
	return b, nil
}

// polled notes a call for ends; false: it has come before.
func (s *waitSession) polled(poll uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	fresh := poll > s.polls
	s.polls = max(s.polls, poll)
	return fresh
}

// take gives the ends that nobody was told of yet.
func (s *waitSession) take() []*hosted {
	s.mu.Lock()
	defer s.mu.Unlock()
	ends := s.ends
	if s.ends = nil; len(ends) > endsUnit {
		ends, s.ends = ends[:endsUnit], ends[endsUnit:]
		wake(s.signal)
	}
	return ends
}

// end says how a wait has ended. Who did not get the lock in time leaves the line.
func (n *Node) end(h *hosted) []byte {
	if h.replica == nil {
		return n.router.NoReplicaResponse(h.partition)
	}
	if h.err == nil && !h.res.Done && !h.res.Found && h.res.Status == op.OK {
		h.replica.Leave(h.ask.Name, h.ask.Owner)
	}
	return router.EncodeResponse(h.replica, []op.Result{h.res}, h.err)
}
