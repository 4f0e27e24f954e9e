// Package ship runs transactions at the leader of their partition. If that is another node, it ships a
// description of the transaction there.
//
// A shipped transaction takes effect at most once. It has a request ID, which its op.Effects record
// in the partition's deduplication table. If the response is lost, the Shipper writes an
// op.CancelRequest to the same partition. That returns the recorded reply, or makes sure that the
// transaction never takes effect, so that it can be shipped again under a new ID.
package ship

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// Shipper sends the transactions of one node, and receives those of the others.
type Shipper struct {
	r     *router.Router
	serve atomic.Pointer[Handler]

	mu   sync.Mutex
	free []op.RequestID // the slots without a request in flight, each with its last Seq
}

// Handler runs a shipped transaction on a local replica. Its errors are those of package
// partition. A retryable status, or any error but ErrUncertain, means that nothing was changed.
type Handler func(ctx context.Context, replica *partition.Replica, id op.RequestID, body []byte) (op.Result, error)

// New returns a Shipper and registers its RPC handler.
func New(r *router.Router, endpoint *rpc.Endpoint) *Shipper {
	s := &Shipper{r: r}
	shipMethod.Handle(endpoint, s.handle)
	return s
}

// Serve sets the handler for the transactions that other nodes ship here.
func (s *Shipper) Serve(h Handler) { s.serve.Store(&h) }

// Run calls local if this node leads the partition of key, and otherwise ships the result of body to
// the leader. It retries while nothing was changed and the leader is unavailable.
//
// The status is op.Unsupported if body returns nil, and if the time has run out in a key queue. The
// caller then waits with an op.KeyLatch, which has no time limit.
func (s *Shipper) Run(ctx context.Context, key []byte, local func(*partition.Replica) (op.Result, error), body func() []byte) (op.Result, error) {
	r, start := s.r, time.Now()
	until := start.Add(r.Timeout())
	var backoff router.Backoff
	var atLeader time.Duration // total time of the attempts that a leader accepted
	for {
		id, began := r.Partition(op.Key(key)), time.Now()
		res, err := op.Result{Status: op.Unsupported}, error(nil)
		if replica := r.Replica(id); replica != nil && replica.Leads() {
			res, err = local(replica)
			if res.Status == op.Moved {
				r.Learn(replica)
			}
		} else if b := body(); b != nil {
			res, err = s.ship(ctx, id, func(op.RequestID) []byte { return b }, func(request op.RequestID) (op.Result, error) {
				res, err := s.Cancel(ctx, id, request, until)
				if res.Done && len(res.Value) == 0 {
					return op.Result{}, errNotKept(id)
				}
				return res, err
			})
		}
		if end := router.FinalError(err, false); end != nil {
			return res, end
		}
		if err == nil && !res.Status.Retryable() {
			return res, nil
		}
		if !errors.Is(err, raftgroup.ErrUnreachable) && !errors.Is(err, partition.ErrNoTimestamp) {
			atLeader += time.Since(began)
		}
		if time.Now().Before(until) && backoff.Pause(ctx, r.Table, id) {
			continue
		}
		if atLeader > r.Timeout()/2 && ctx.Err() == nil {
			return op.Result{Status: op.Unsupported}, nil
		}
		return res, r.TimeoutError(id, start, err)
	}
}

// Commit submits the effects of a transaction and waits for their result. It releases the latch.
func (s *Shipper) Commit(ctx context.Context, latch *keyqueue.Latch, o *op.Effects, records []mvcc.Record) (op.Result, error) {
	defer latch.Release()
	if s.r.CheckDisk(o) != nil {
		return op.Result{}, router.ErrDiskLow
	}
	p, err := latch.Submit(o, records)
	if err != nil {
		return op.Result{}, err
	}
	results, err := s.r.Await(ctx, p, op.Size(o))
	if err != nil {
		return op.Result{}, err
	}
	return results[0], nil
}

// LeadsMeta reports whether this node leads the meta group.
func (s *Shipper) LeadsMeta() bool {
	replica := s.r.Replica(fsm.Meta)
	return replica != nil && replica.Leads()
}

// ToMeta sends a request to the Handler of the node that leads the meta group, once. The request is not
// recorded in a deduplication table, so lost must determine its outcome if there is no response. Any error
// but partition.ErrUncertain means that nothing was changed.
func (s *Shipper) ToMeta(ctx context.Context, body func(op.RequestID) []byte, lost func(op.RequestID) (op.Result, error)) (op.Result, error) {
	return s.ship(ctx, fsm.Meta, body, lost)
}

// ship sends a request to the leader once. lost is as for WithRequestID.
func (s *Shipper) ship(ctx context.Context, id uint32, body func(op.RequestID) []byte, lost func(op.RequestID) (op.Result, error)) (op.Result, error) {
	node := s.r.RemoteLeader(id)
	if node == "" {
		return op.Result{}, partition.ErrNotLeader
	}
	return s.WithRequestID(ctx, func(request op.RequestID) (op.Result, error) {
		return s.call(ctx, node, shipRequest{id, request, body(request)})
	}, lost)
}

// WithRequestID calls send with an unused request ID. If that returns partition.ErrUncertain, it calls lost
// before it reuses the request's slot.
func (s *Shipper) WithRequestID(ctx context.Context, send, lost func(op.RequestID) (op.Result, error)) (op.Result, error) {
	request, err := s.takeID(ctx)
	if err != nil {
		return op.Result{}, errors.Join(partition.ErrNoTimestamp, err)
	}
	res, err := send(request)
	if errors.Is(err, partition.ErrUncertain) {
		res, err = lost(request)
	} else if res.Status == op.Unknown {
		// The partition has evicted the incarnation, so the slot is of no further use.
		return op.Result{Status: op.Again}, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, request)
	return res, err
}

func (s *Shipper) call(ctx context.Context, node string, req shipRequest) (op.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, keyqueue.WaitMax+s.r.Timeout())
	defer cancel()
	results, err := router.CallNode(ctx, s.r, req.partition, node, shipMethod, req, 1)
	if err != nil {
		return op.Result{}, err
	}
	return results[0], nil
}

// Cancel determines the outcome of a request whose response was lost. The status is op.Again if the
// request has not taken effect and never will.
func (s *Shipper) Cancel(ctx context.Context, id uint32, request op.RequestID, until time.Time) (op.Result, error) {
	r := s.r
	ctx, stop := context.WithTimeout(ctx, max(time.Until(until), r.AttemptTimeout()))
	defer stop()
	var backoff router.Backoff
	for {
		res, err := r.WriteUrgent(ctx, id, &op.CancelRequest{Request: request})
		switch {
		case err != nil || res.Status.Retryable():
		case res.Status == op.OK && !res.Done:
			return op.Result{Status: op.Again}, nil
		case res.Done:
			return res, nil
		default:
			return op.Result{}, errNotKept(id)
		}
		if !backoff.Pause(ctx, r.Table, id) {
			return op.Result{}, fmt.Errorf("%w: the response was lost, and partition %d did not report the outcome in time", partition.ErrUncertain, id)
		}
	}
}

func errNotKept(id uint32) error {
	return fmt.Errorf("%w: the response was lost, and partition %d has not kept the reply", partition.ErrUncertain, id)
}

// takeID returns an unused request ID. If all slots are in use, it adds those of a new incarnation.
func (s *Shipper) takeID(ctx context.Context) (op.RequestID, error) {
	for {
		s.mu.Lock()
		if n := len(s.free) - 1; n >= 0 {
			id := s.free[n]
			s.free = s.free[:n]
			s.mu.Unlock()
			id.Seq++
			return id, nil
		}
		s.mu.Unlock()
		incarnation, err := s.r.Now(ctx, 1)
		if err != nil {
			return op.RequestID{}, err
		}
		s.mu.Lock()
		if len(s.free) == 0 { // Concurrent callers share one incarnation.
			for slot := range math.MaxUint8 + 1 {
				s.free = append(s.free, op.RequestID{Incarnation: incarnation, Slot: byte(slot)})
			}
		}
		s.mu.Unlock()
	}
}

func (s *Shipper) handle(ctx context.Context, req shipRequest) (rpc.Raw, error) {
	replica, serve := s.r.Replica(req.partition), s.serve.Load()
	if replica == nil || serve == nil {
		return s.r.NoReplicaResponse(req.partition), nil
	}
	if !replica.Leads() {
		return router.EncodeResponse(replica, nil, partition.ErrNotLeader), nil
	}
	res, err := (*serve)(ctx, replica, req.id, req.body)
	return router.EncodeResponse(replica, []op.Result{res}, err), nil
}

// Late copy: it has a request ID, which the sender cancels in the log or in a receipt if it gets no response.
// A request that was refused or changed nothing leaves no record there, so it also runs once.
var shipMethod = rpc.NewMethod[shipRequest, rpc.Raw](rpc.RunAtLeader).Once()

type shipRequest struct {
	partition uint32
	id        op.RequestID
	body      []byte
}

func init() { codec.Register(visitShipRequest) }

func visitShipRequest(w *codec.Wire, m *shipRequest) {
	codec.Uint(w, &m.partition)
	codec.Uint(w, &m.id.Incarnation)
	codec.Uint(w, &m.id.Seq)
	w.Byte(&m.id.Slot)
	w.Rest(&m.body)
	w.Require(m.id.Incarnation != 0 && m.id.Seq != 0)
}
