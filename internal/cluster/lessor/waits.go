package lessor

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

const (
	// announceTimeout limits the call to one node.
	announceTimeout = time.Second
	// An announcement is lost if a node is unreachable or the leader fails. So a node with waiters
	// also reads their lease when it could have run out, within these limits.
	recheckMin = time.Second
	recheckMax = 10 * time.Second
)

// Late copy: it is idempotent, because the end of a lease is final and its ID is never reused.
var endedMethod = rpc.NewMethod[endedLeases, rpc.Empty](rpc.LeasesEnded)

type endedLeases []op.LeaseID

// Waits notifies this node's lock waiters of the end of their leases. The leader of a lease's
// partition announces that end to all nodes.
type Waits struct {
	s     *Service
	peers rpc.Peers

	mu      sync.Mutex
	byID    map[op.LeaseID]*watched
	pending endedLeases // not announced yet
}

// watched is a lease with waiters on this node.
type watched struct {
	ctx     context.Context // cancelled when the lease has ended
	cancel  context.CancelFunc
	waiters int
	recheck *time.Timer
}

// NewWaits returns the Waits for a Service and registers its RPC handler.
func NewWaits(peers rpc.Peers) *Waits {
	w := &Waits{peers: peers, byID: map[op.LeaseID]*watched{}}
	if peers.Endpoint != nil {
		endedMethod.Handle(peers.Endpoint, func(_ context.Context, ids endedLeases) (rpc.Empty, error) {
			w.ended(ids...)
			return rpc.Empty{}, nil
		})
	}
	return w
}

// Watch returns a context that is cancelled when a lease has ended. The caller must then send a
// LeaseAttach with Waits set unless Announces returns true, and finally call stop.
func (s *Service) Watch(id op.LeaseID) (ended context.Context, stop func()) {
	w := s.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.byID[id]
	if e == nil {
		e = &watched{}
		e.ctx, e.cancel = context.WithCancel(context.Background())
		e.recheck = time.AfterFunc(recheckMin, func() { s.running.Go(func() { w.check(id, e) }) })
		w.byID[id] = e
	}
	e.waiters++
	return e.ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		e.waiters--
		if e.waiters == 0 {
			e.recheck.Stop()
			delete(w.byID, id)
		}
	}
}

// Announces reports whether a lease passes a waiter's preconditions and lists its hold, and whether its
// leader will announce its end. held may be nil.
//
// Every slice of a wait calls it, so it makes one confirmed read, which also replaces the next check.
func (s *Service) Announces(ctx context.Context, attach *op.LeaseAttach, held *op.LeaseHeld) (bool, error) {
	id := attach.ID
	results, err := do(ctx, s.router,
		&op.Version{Name: id.Name(), Full: true}, &op.Version{Name: id.Attachment(attach.Name)}, &op.LeaseGet{ID: id, Caller: admin})
	if err != nil {
		return false, unavailable(err)
	}
	record, listing, lease := &results[0], &results[1], &results[2]
	state, err := op.DecodeLease(record.Value)
	passes := err == nil && lease.Done && attach.Caller.MayUse(&state) && (held == nil || held.Binding == state.Binding)
	if !passes || !state.Waited || !listing.Found {
		return false, nil
	}
	s.waits.planCheck(id, lease)
	return true, nil
}

// check reads a watched lease and schedules the next check.
func (w *Waits) check(id op.LeaseID, e *watched) {
	if w.s.ctx.Err() != nil {
		return
	}
	out := w.s.router.Do(w.s.ctx, []op.Op{&op.LeaseGet{ID: id, Caller: admin}})[0]
	if out.Err == nil && out.Status == op.OK && !out.Done {
		e.cancel()
		return
	}
	w.planCheck(id, &out.Result)
}

// planCheck schedules the check of a watched lease for when it could have run out, given the result of a LeaseGet.
func (w *Waits) planCheck(id op.LeaseID, lease *op.Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.byID[id]; e != nil {
		e.recheck.Reset(max(time.Duration(min(lease.TTLMilli(), recheckMax.Milliseconds()))*time.Millisecond, recheckMin))
	}
}

func (w *Waits) ended(ids ...op.LeaseID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		if e := w.byID[id]; e != nil {
			e.cancel()
		}
	}
}

// announce notifies all nodes of the end of a lease. It does not block.
func (w *Waits) announce(id op.LeaseID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = append(w.pending, id)
	if len(w.pending) == 1 {
		w.s.running.Go(w.broadcast)
	}
}

func (w *Waits) broadcast() {
	w.mu.Lock()
	ids := w.pending
	w.pending = nil
	w.mu.Unlock()
	w.ended(ids...)
	for range endedMethod.Broadcast(w.s.ctx, w.peers, announceTimeout, ids) {
		// A node that misses the call finds out in check.
	}
}
