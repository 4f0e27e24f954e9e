package ship

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// A shipped transaction is sent again only when its first request can no longer take effect.
func TestShippedTransactionRunsAtMostOnce(t *testing.T) {
	for name, test := range map[string]struct {
		cancelled op.Result // The result of op.CancelRequest.
		merged    bool
		ships     int
		reply     string
		err       error
	}{
		"it has not run":         {ships: 2, reply: "second"},
		"it has run":             {cancelled: op.Result{Done: true, Value: []byte("first")}, ships: 1, reply: "first"},
		"its reply was not kept": {cancelled: op.Result{Done: true}, ships: 1, err: router.ErrUncertain},
		"its record is gone":     {cancelled: op.Result{Status: op.NotFound}, ships: 1, err: router.ErrUncertain},
		"the cancellation fails": {cancelled: op.Result{Status: op.Again}, ships: 1, err: router.ErrUncertain},
		"its partition is gone":  {merged: true, cancelled: op.Result{Done: true, Value: []byte("first")}, ships: 1, reply: "first"},
	} {
		runScripted(t, func(s *scripted) {
			var ships []op.RequestID
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				if m.cancels {
					if got := m.id; got != ships[0] || m.partition != 2 {
						t.Errorf("%s: request %v was cancelled in partition %d, want %v in 2", name, got, m.partition, ships[0])
					}
					return respond(test.cancelled)
				}
				ships = append(ships, m.id)
				if m.number > 0 {
					return respond(op.Result{Done: true, Value: []byte("second")})
				}
				if test.merged {
					s.setRanges(placement.Range{ID: 1})
				}
				return nil, errResponseLost
			})
			res, err := s.Run(s.ctx, []byte(highKey), nil, func() []byte { return []byte("body") })
			if !errors.Is(err, test.err) {
				t.Errorf("%s: the error is %v, want %v", name, err, test.err)
			}
			if string(res.Value) != test.reply || len(ships) != test.ships || len(ships) == 2 && ships[0] == ships[1] {
				t.Errorf("%s: the reply is %q after the requests %v", name, res.Value, ships)
			}
		})
	}
}

func TestShipperDropsAnEvictedSlot(t *testing.T) {
	runScripted(t, func(s *scripted) {
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			if first := s.received()[0].id; m.id.Slot == first.Slot && m.id.Incarnation == first.Incarnation {
				return respond(op.Result{Status: op.Unknown})
			}
			return respond(done)
		})
		if res, err := s.Run(s.ctx, []byte(lowKey), nil, func() []byte { return []byte("body") }); err != nil || !res.Done {
			t.Errorf("the outcome is %+v, %v", res, err)
		}
	})
}

// A later request of the slot would replace the record that the cancellation looks for.
func TestSlotIsNotReusedBeforeItsOutcomeIsKnown(t *testing.T) {
	runScripted(t, func(s *scripted) {
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			if m.number == 0 {
				return nil, errResponseLost
			}
			return respond(done)
		})
		body := func(op.RequestID) []byte { return nil }
		res, err := s.ship(s.ctx, 1, body, func(op.RequestID) (op.Result, error) { return s.ship(s.ctx, 1, body, nil) })
		if got := s.received(); err != nil || !res.Done || got[0].id.Slot == got[1].id.Slot {
			t.Errorf("the leader has received %+v, %v", got, err)
		}
	})
}

func TestRejectedCancellationIsRepeated(t *testing.T) {
	runScripted(t, func(s *scripted) {
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			if m.number == 0 {
				return respond(op.Result{Status: op.Again})
			}
			return respond(op.Result{Done: true, Value: []byte("reply")})
		})
		if res, err := s.Cancel(s.ctx, 1, op.RequestID{Incarnation: 1, Seq: 1}, time.Now()); err != nil || string(res.Value) != "reply" {
			t.Errorf("the outcome is %+v, %v", res, err)
		}
	})
}

// Only a transaction that has waited at a leader goes on to wait in the key's queue.
func TestShippedTransactionTimesOut(t *testing.T) {
	for refusal, want := range map[error]error{nil: nil, rpc.Refuse(errResponseLost): router.ErrClusterDown} {
		runScripted(t, func(s *scripted) {
			s.script(func(context.Context, message) (rpc.Raw, error) {
				time.Sleep(time.Second)
				return router.EncodeResponse(nil, nil, keyqueue.ErrTimeout), refusal
			})
			res, err := s.Run(s.ctx, []byte(lowKey), nil, func() []byte { return []byte("body") })
			if !errors.Is(err, want) || err == nil && res.Status != op.Unsupported {
				t.Errorf("after %v, the outcome is %+v, %v", refusal, res, err)
			}
		})
	}
}

// A transaction that went on without a timestamp would use 0 as its request's incarnation.
func TestNothingIsShippedWithoutATimestamp(t *testing.T) {
	runScripted(t, func(s *scripted) {
		s.noTime.Store(true)
		s.script(func(context.Context, message) (rpc.Raw, error) { return respond(done) })
		_, err := s.Run(s.ctx, []byte(lowKey), nil, func() []byte { return []byte("body") })
		if got := s.received(); !errors.Is(err, router.ErrClusterDown) || errors.Is(err, router.ErrUncertain) || len(got) > 0 {
			t.Errorf("the error is %v, and the leader has received %+v", err, got)
		}
	})
}

// A refusal leaves no record in the log, and the client learns that nothing was changed.
func TestCopyOfARefusedTransactionDoesNotRun(t *testing.T) {
	runScripted(t, func(s *scripted) {
		repeat := s.net.Record()
		s.script(func(context.Context, message) (rpc.Raw, error) {
			return router.EncodeResponse(nil, nil, router.ErrDiskLow), nil
		})
		if _, err := s.ship(s.ctx, 1, func(op.RequestID) []byte { return nil }, nil); err != router.ErrDiskLow {
			t.Errorf("the shipped transaction ended with %v", err)
		}
		s.script(func(context.Context, message) (rpc.Raw, error) { return respond(done) })
		repeat(s.ctx)
		s.listen(s.net.Start("leader").Endpoint) // The leader restarts.
		repeat(s.ctx)
		if got := s.received(); len(got) > 0 {
			t.Errorf("the leader has run %+v", got)
		}
	})
}

// A request can arrive after the node has dropped its replica.
func TestNodeWithoutAReplicaRefusesATransaction(t *testing.T) {
	runScripted(t, func(s *scripted) {
		s.Serve(nil)
		response, _ := s.handle(s.ctx, shipRequest{partition: 1, id: op.RequestID{Incarnation: 1, Seq: 1}})
		if _, err := s.r.DecodeResponse(1, "self", response, 1); err != partition.ErrNotLeader {
			t.Errorf("the request ended with %v", err)
		}
	})
}

// Nodes of different versions exchange these bytes. A request without an ID could take effect twice.
func TestRequestEncoding(t *testing.T) {
	m := shipRequest{7, op.RequestID{Incarnation: 5, Slot: 2, Seq: 9}, []byte("x")}
	b := codec.Append(nil, &m)
	if back, err := codec.Decode[shipRequest](b); string(b) != "\x07\x05\x09\x02x" || err != nil || !reflect.DeepEqual(back, m) {
		t.Errorf("%+v is encoded as % x, and decoded as %+v, %v", m, b, back, err)
	}
	for _, id := range []op.RequestID{{Seq: 1}, {Incarnation: 1}} {
		if _, err := codec.Decode[shipRequest](codec.Append(nil, &shipRequest{id: id})); err == nil {
			t.Errorf("a request with the ID %v was accepted", id)
		}
	}
}
