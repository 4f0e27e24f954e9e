package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// scripted is a router without replicas. Another node leads all partitions, and responds as the test says.
type scripted struct {
	*Router
	t        *testing.T
	net      *rpctest.Network
	clock    atomic.Uint64 // The last timestamp.
	diskFull atomic.Bool
	noTime   atomic.Bool // Whether the allocation of timestamps fails.
	deposed  atomic.Bool // Whether the other node tells the probes of the LeaderMonitor that it does not lead.
	// scanTogether responds to a scan of several partitions. If it is nil, the leader declines.
	scanTogether func(context.Context, scanRequest) (scanResponse, error)

	mu       sync.Mutex
	messages []message
	respond  func(ctx context.Context, m message) (rpc.Raw, error)
}

// message is a request that the leader has received.
type message struct {
	number    int // It counts from 0 after each call of script.
	partition uint32
	id        op.RequestID // Of writes.
	at        op.Timestamp // Of reads.
	ops       []op.Op
}

// Keys in the lower and the upper half of the slots.
const lowKey, otherLowKey, highKey = "b", "c", "a"

var middle = op.Position{Slot: op.Slots / 2}

// oneRange and twoRanges are layouts. The second results from a split of the first.
var (
	oneRange  = []placement.Range{{ID: 1}}
	twoRanges = []placement.Range{{ID: 1, Epoch: 1, To: middle}, {ID: 2, Epoch: 1, From: middle}}
)

func runScripted(t *testing.T, ranges []placement.Range, test func(s *scripted)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s, net, began := &scripted{t: t}, rpctest.NewNetwork("self", "leader"), time.Now()
		s.net = net
		s.clock.Store(1 << 40)
		s.listen(net.Start("leader").Endpoint)
		table := NewTable("self", func(uint32) *partition.Replica { return nil }, func() time.Duration { return time.Since(began) })
		s.Router = New(ctx, DefaultConfig(), Deps{Table: table, Endpoint: net.Start("self").Endpoint, Timestamps: s, CheckDisk: s.diskError})
		defer s.Close()
		defer cancel()
		s.setRanges(ranges)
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

func (s *scripted) diskError(o op.Op) error {
	if s.diskFull.Load() && !o.ReadOnly() {
		return ErrTryAgain
	}
	return nil
}

func (s *scripted) setRanges(ranges []placement.Range) {
	ranges = slices.Clone(ranges)
	for i := range ranges {
		ranges[i].Replicas = []string{"leader"}
	}
	s.SetRoutes(&placement.State{Version: op.Newest, Ranges: ranges, NextID: 3}, 1)
}

func (s *scripted) listen(e *rpc.Endpoint) {
	writeMethod.Handle(e, func(ctx context.Context, req writeRequest) (rpc.Raw, error) {
		id := op.RequestID{Incarnation: req.id.Incarnation, Slot: req.id.Slot, Seq: req.id.Seq}
		return s.receive(ctx, message{partition: req.partition, id: id, ops: slices.Concat(req.batches...)})
	})
	read := func(ctx context.Context, req readRequest) (rpc.Raw, error) {
		if _, probe := req.ops[0].(*op.LockInfo); probe {
			if s.deposed.Load() {
				return rpc.Raw{codeNotLeader}, nil
			}
			return results(op.Result{})
		}
		return s.receive(ctx, message{partition: req.partition, at: req.at, ops: req.ops})
	}
	readMethod.Handle(e, read)
	readForUserMethod.Handle(e, asUser(read))
	scanForUserMethod.Handle(e, asUser(func(ctx context.Context, req scanRequest) (scanResponse, error) {
		if s.scanTogether == nil {
			return scanResponse{}, nil
		}
		return s.scanTogether(ctx, req)
	}))
	readSnapshotsMethod.Handle(e, func(ctx context.Context, req readSnapshotsRequest) (rpc.Raw, error) {
		all := rpc.Raw{codeResults}
		for _, read := range req.reads {
			response, err := s.receive(ctx, message{partition: req.partition, at: read.At, ops: read.Ops})
			if err != nil || response[0] != codeResults {
				return response, err
			}
			all = append(all, response[1:]...)
		}
		return all, nil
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

// scriptOps is script for a leader that returns a result for each operation. If one is op.Moved, the leader
// reports that the partition was split into twoRanges.
func (s *scripted) scriptOps(run func(m message, o op.Op) op.Result) {
	s.script(func(_ context.Context, m message) (rpc.Raw, error) {
		var all []op.Result
		for _, o := range m.ops {
			res := run(m, o)
			if res.Status == damaged.Status {
				return rpc.Raw{codeDamaged}, nil
			}
			all = append(all, res)
		}
		return results(all...)
	})
}

func results(all ...op.Result) (rpc.Raw, error) {
	b := []byte{codeResults}
	if slices.ContainsFunc(all, func(res op.Result) bool { return res.Status == op.Moved }) {
		split := extent{id: 1, epoch: 1, to: middle, children: []fsm.Child{{ID: 2, Epoch: 1, From: middle}}}
		b = codec.AppendBytes([]byte{codeMoved}, split.append(nil))
	}
	for i := range all {
		b = op.AppendResult(b, &all[i])
	}
	return b, nil
}

// allAre responds with the same result for each operation of a message.
func allAre(m message, res op.Result) (rpc.Raw, error) {
	return results(slices.Repeat([]op.Result{res}, len(m.ops))...)
}

var (
	done            = op.Result{Done: true}
	damaged         = op.Result{Status: op.BadSettings} // scriptOps makes the whole message fail instead.
	errResponseLost = errors.New("the response was lost")
)

func (s *scripted) received() []message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.messages)
}

// expectOps compares the operations of each message so far, such as "Set Get, Get".
func (s *scripted) expectOps(want string) {
	s.t.Helper()
	var all []string
	for _, m := range s.received() {
		var names []string
		for _, o := range m.ops {
			names = append(names, strings.TrimPrefix(fmt.Sprintf("%T", o), "*op."))
		}
		all = append(all, strings.Join(names, " "))
	}
	if got := strings.Join(all, ", "); got != want {
		s.t.Errorf("the leader has received %q, want %q", got, want)
	}
}

// expectError checks that all outcomes have an error, which may be nil, and are uncertain only if that is.
func (s *scripted) expectError(what string, out []op.Outcome, want error) {
	s.t.Helper()
	for i := range out {
		if err := out[i].Err; !errors.Is(err, want) || errors.Is(err, ErrUncertain) != (want == ErrUncertain) {
			s.t.Errorf("%s: operation %d of %d ended with %v, want %v", what, i, len(out), err, want)
		}
	}
}

func set(key string) op.Op { return &op.Set{Key: []byte(key), Value: []byte("v")} }
func get(key string) op.Op { return &op.Get{Key: []byte(key)} }

// onBothPaths runs a test with one operation, which takes the fast path, and with two, which form a task.
func onBothPaths(t *testing.T, o op.Op, test func(s *scripted, ops []op.Op)) {
	for n := 1; n <= 2; n++ {
		runScripted(t, twoRanges, func(s *scripted) { test(s, slices.Repeat([]op.Op{o}, n)) })
	}
}
