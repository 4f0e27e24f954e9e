package ship

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// scripted is a shipper without replicas. Another node leads both partitions, and responds as the test says.
type scripted struct {
	*Shipper
	ctx    context.Context
	net    *rpctest.Network
	clock  atomic.Uint64 // The last timestamp.
	noTime atomic.Bool   // Whether the allocation of timestamps fails.

	mu       sync.Mutex
	messages []message
	respond  func(ctx context.Context, m message) (rpc.Raw, error)
}

// message is a shipped transaction that the leader has received, or the cancellation of one.
type message struct {
	number    int // It counts from 0 after each call of script.
	partition uint32
	id        op.RequestID
	cancels   bool
}

// Keys in partitions 1 and 2.
const lowKey, highKey = "b", "a"

var (
	done            = op.Result{Done: true}
	errResponseLost = errors.New("the response was lost")
)

func runScripted(t *testing.T, test func(s *scripted)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s, began := &scripted{ctx: ctx, net: rpctest.NewNetwork("self", "leader")}, time.Now()
		s.clock.Store(1 << 40)
		s.listen(s.net.Start("leader").Endpoint)
		endpoint, noReplica := s.net.Start("self").Endpoint, func(uint32) *partition.Replica { return nil }
		r := router.New(ctx, router.DefaultConfig(), router.Deps{
			Table:    router.NewTable("self", noReplica, func() time.Duration { return time.Since(began) }),
			Endpoint: endpoint, Timestamps: s, MergedInto: noReplica,
		})
		defer r.Close()
		defer cancel()
		s.Shipper = New(r, endpoint)
		middle := op.Position{Slot: op.Slots / 2}
		s.setRanges(placement.Range{ID: 1, Epoch: 1, To: middle}, placement.Range{ID: 2, Epoch: 1, From: middle})
		test(s)
	})
}

func (s *scripted) Next(context.Context, int) (op.Timestamp, error) {
	if s.noTime.Load() {
		return 0, partition.ErrNoTimestamp
	}
	return op.Timestamp(s.clock.Add(1)), nil
}

func (s *scripted) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := s.Next(ctx, n)
	return first, nil, err
}

func (s *scripted) setRanges(ranges ...placement.Range) {
	for i := range ranges {
		ranges[i].Replicas = []string{"leader"}
	}
	s.r.SetRoutes(&placement.State{Version: op.Newest, Ranges: ranges, NextID: 3}, 1)
}

func (s *scripted) listen(e *rpc.Endpoint) {
	shipMethod.Handle(e, func(ctx context.Context, req shipRequest) (rpc.Raw, error) {
		return s.receive(ctx, message{partition: req.partition, id: req.id})
	})
	rpc.NewMethod[rpc.Raw, rpc.Raw](rpc.Write).Once().Handle(e, func(ctx context.Context, req rpc.Raw) (rpc.Raw, error) {
		d := codec.NewDecoder(req)
		id := d.Uint32()
		for range 4 { // The write's own request ID, and the number of its batches.
			d.Uint()
		}
		batch, err := codec.Decode[fsm.RequestBatch](d.Rest())
		if err != nil {
			return nil, err
		}
		return s.receive(ctx, message{partition: id, id: batch[0].(*op.CancelRequest).Request, cancels: true})
	})
	rpc.NewMethod[rpc.Raw, rpc.Raw](rpc.Read).Handle(e, func(context.Context, rpc.Raw) (rpc.Raw, error) {
		return respond(op.Result{}) // A probe of router.LeaderMonitor.
	})
}

func (s *scripted) receive(ctx context.Context, m message) (rpc.Raw, error) {
	s.mu.Lock()
	m.number = len(s.messages)
	s.messages = append(s.messages, m)
	respond := s.respond
	s.mu.Unlock()
	return respond(ctx, m)
}

// script forgets the messages so far, and sets how the leader responds.
func (s *scripted) script(respond func(ctx context.Context, m message) (rpc.Raw, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.messages, s.respond = nil, respond
}

func (s *scripted) received() []message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.messages)
}

func respond(res op.Result) (rpc.Raw, error) {
	return router.EncodeResponse(nil, []op.Result{res}, nil), nil
}
