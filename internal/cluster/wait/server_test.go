package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// Released builds send and expect these bytes.
func TestWireFormat(t *testing.T) {
	id := longpoll.ID{Node: "a", Number: 300}
	o := &op.LockAcquire{Name: []byte("l"), Owner: []byte("o"), TTLMilli: 1000}
	acquire := turnCondition{acquire: o, keep: true}
	rpctest.Golden(t, leaveRequest{3, turnCondition{acquire: o, oneEntry: true}}, "03 00fe 00 01 0a016c016fd00f0000")
	rpctest.Golden(t, lockRequest{3, op.RequestID{Incarnation: 300, Slot: 2, Seq: 7}, waitSlice, 123456, true, nil, o},
		"03 ac02 02 07 8827 c0c407 01 00 0a016c016fd00f0000")
	rpctest.Golden(t, updateRequest{id, true, []newWaiter{{5, 3, time.Hour, 123456, framedCondition{acquire}}}, []uint64{2, 200}, nil},
		"0161ac02 01 01 05 03 80dddb01 c0c407 0d 00fe 01 00 0a016c016fd00f0000 0202c801")
	rpctest.Golden(t, pollRequest{id, 9, waitSlice}, "0161ac02 09 8827")
	rpctest.Golden(t, pollResponse{{200, []byte{1}}}, "01 c801 0101")
	key := keyCondition{queueID{key: "k", typ: op.TypeList}, "a", 300}
	rpctest.Golden(t, leaveRequest{3, &key}, "03 00 03 016b 0161 ac02")
	group := keyCondition{queueID{"k", op.TypeStream, "g"}, "a", 300}
	rpctest.Golden(t, leaveRequest{3, &group}, "03 00 06 016b 0161 ac02 0167")
	rpctest.Golden(t, keyRequest{typ: op.TypeStream, keys: []string{"k"}, ticket: 300, group: "g"}, "06 01 016b ac02 0167 00 00 00 00 00")
	rpctest.Golden(t, keyRequest{typ: op.TypeStream, keys: []string{"k"}, ticket: 5, terms: []partition.KnownTerm{{Partition: 2, Term: 7}}, at: 300},
		"06 01 016b 05 00 00 00 00 010207 ac02")
	entries := entryCondition{"k", entryPosition{op.StreamID{Milli: 5, Seq: 1}, 300}}
	rpctest.Golden(t, leaveRequest{3, &entries}, "03 00 00 016b 05 01 ac02")
	rpctest.Golden(t, key, "03 016b 0161 ac02")
}

func TestUpdateNeedsValidTimes(t *testing.T) {
	for _, w := range []newWaiter{{}, {timeout: time.Second, waited: -1}} {
		if req := (updateRequest{waiters: []newWaiter{w}}); req.Valid() {
			t.Errorf("a timeout of %v after %v is valid", w.timeout, w.waited)
		}
	}
}

// A repeated poll takes no results, because the client does not receive its response.
func TestRepeatedPollTakesNoResults(t *testing.T) {
	s := New(t.Context(), "self", Deps{Endpoint: rpc.New(nil, "self")}).server
	defer s.sessions.Close()
	req := pollRequest{session: longpoll.ID{Node: "a", Number: 7}, poll: 1, timeout: time.Millisecond}
	session, _ := s.sessions.Session(req.session, true)
	if results, err := s.handlePoll(t.Context(), req); err != nil || len(results) > 0 {
		t.Errorf("the first poll returned %v, %v", results, err)
	}
	session.State.enqueue(&waiter{number: 1}) // Without a replica, it finishes immediately.
	if results, err := s.handlePoll(t.Context(), req); err != nil || len(results) > 0 || len(session.State.finished) != 1 {
		t.Errorf("the repeated poll returned %v, %v and left %d results", results, err, len(session.State.finished))
	}
}

// A poll ends immediately when the delayed first update of an older session replaces its session.
func TestLateFirstUpdateEndsPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(t.Context(), "self", Deps{Endpoint: rpc.New(nil, "self")}).server
		defer s.sessions.Close()
		open := func(number uint64) {
			if _, err := s.handleUpdate(t.Context(), updateRequest{session: longpoll.ID{Node: "a", Number: number}, first: true}); err != nil {
				t.Error(err)
			}
		}
		open(2)
		time.AfterFunc(time.Millisecond, func() { open(1) })
		start := time.Now()
		_, err := s.handlePoll(t.Context(), pollRequest{longpoll.ID{Node: "a", Number: 2}, 1, waitSlice})
		if !errors.Is(err, longpoll.ErrUnknownSession) || time.Since(start) > time.Second {
			t.Errorf("the poll returned %v after %v", err, time.Since(start))
		}
	})
}

// A request can arrive after the node has dropped its replica.
func TestRequestsThatArriveLate(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		if _, err := l.s.decodeResult(1, "self", l.s.server.report(&waiter{})); !errors.Is(err, partition.ErrNotLeader) {
			t.Errorf("the wait ended with %v", err)
		}
	})
}

// A cancellation ends a wait like a timeout, so that the client learns of a grant in flight.
func TestCancellationsReachTheirWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(t.Context(), "self", Deps{Endpoint: rpc.New(nil, "self"), Replica: func(uint32) *partition.Replica { return new(partition.Replica) }}).server
		defer s.sessions.Close()
		subscribed := &probe{}
		update := updateRequest{waiters: []newWaiter{{1, 1, time.Minute, 0, framedCondition{subscribed}}}, cancelled: []uint64{1}}
		if _, err := s.handleUpdate(t.Context(), update); err == nil || subscribed.entered > 0 {
			t.Error("an update of an unknown session was accepted")
		}
		update.first = true
		s.handleUpdate(t.Context(), update)
		if cause := context.Cause(subscribed.ctx); cause != context.DeadlineExceeded {
			t.Errorf("the waiter was ended with %v", cause)
		}
		subscribed.then(op.Result{}, nil)
	})
}

func TestOnlyAnAcquisitionCanWait(t *testing.T) {
	framed := codec.AppendBytes(nil, op.Append(nil, &op.LockRelease{Name: []byte("l"), Owner: []byte("o")}))
	if _, err := codec.Decode[framedCondition](framed); err == nil {
		t.Error("a release was decoded as a condition")
	}
}
