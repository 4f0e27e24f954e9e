package router

import (
	"context"
	"errors"
	"testing"
	"time"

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
		"its reply was not kept": {cancelled: op.Result{Done: true}, ships: 1, err: ErrUncertain},
		"its record is gone":     {cancelled: op.Result{Status: op.NotFound}, ships: 1, err: ErrUncertain},
		"the cancellation fails": {cancelled: op.Result{Status: op.Again}, ships: 1, err: ErrUncertain},
		"its partition is gone":  {merged: true, cancelled: op.Result{Done: true, Value: []byte("first")}, ships: 1, reply: "first"},
	} {
		runScripted(t, twoRanges, func(s *scripted) {
			var ships []op.RequestID
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				if len(m.ops) > 0 {
					if got := m.ops[0].(*op.CancelRequest).Request; got != ships[0] || m.partition != 2 {
						t.Errorf("%s: request %v was cancelled in partition %d, want %v in 2", name, got, m.partition, ships[0])
					}
					return results(test.cancelled)
				}
				ships = append(ships, m.id)
				if m.number > 0 {
					return results(op.Result{Done: true, Value: []byte("second")})
				}
				if test.merged {
					s.setRanges(oneRange)
				}
				return nil, errResponseLost
			})
			res, err := s.Shipper().Run(s.ctx, []byte(highKey), nil, func() []byte { return []byte("body") })
			s.expectError(name, []op.Outcome{{Err: err}}, test.err)
			if string(res.Value) != test.reply || len(ships) != test.ships || len(ships) == 2 && ships[0] == ships[1] {
				t.Errorf("%s: the reply is %q after the requests %v", name, res.Value, ships)
			}
		})
	}
}

func TestShipperDropsAnEvictedSlot(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			if first := s.received()[0].id; m.id.Slot == first.Slot && m.id.Incarnation == first.Incarnation {
				return results(op.Result{Status: op.Unknown})
			}
			return results(done)
		})
		if res, err := s.Shipper().Run(s.ctx, []byte(lowKey), nil, func() []byte { return []byte("body") }); err != nil || !res.Done {
			t.Errorf("the outcome is %+v, %v", res, err)
		}
	})
}

// A later request of the slot would replace the record that the cancellation looks for.
func TestSlotIsNotReusedBeforeItsOutcomeIsKnown(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			if m.number == 0 {
				return nil, errResponseLost
			}
			return results(done)
		})
		body := func(op.RequestID) []byte { return nil }
		res, err := s.shipper.ship(s.ctx, 1, body, func(op.RequestID) (op.Result, error) { return s.shipper.ship(s.ctx, 1, body, nil) })
		if got := s.received(); err != nil || !res.Done || got[0].id.Slot == got[1].id.Slot {
			t.Errorf("the leader has received %+v, %v", got, err)
		}
	})
}

func TestRejectedCancellationIsRepeated(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(func(m message, _ op.Op) op.Result {
			if m.number == 0 {
				return op.Result{Status: op.Again}
			}
			return op.Result{Done: true, Value: []byte("reply")}
		})
		if res, err := s.shipper.Cancel(s.ctx, 1, op.RequestID{Incarnation: 1, Seq: 1}, time.Now()); err != nil || string(res.Value) != "reply" {
			t.Errorf("the outcome is %+v, %v", res, err)
		}
	})
}

// Only a transaction that has waited at a leader goes on to wait in the key's queue.
func TestShippedTransactionTimesOut(t *testing.T) {
	for refusal, want := range map[error]error{nil: nil, rpc.Refuse(errResponseLost): ErrClusterDown} {
		runScripted(t, oneRange, func(s *scripted) {
			s.script(func(context.Context, message) (rpc.Raw, error) {
				time.Sleep(time.Second)
				return rpc.Raw{codeLatchTimeout}, refusal
			})
			res, err := s.Shipper().Run(s.ctx, []byte(lowKey), nil, func() []byte { return []byte("body") })
			if !errors.Is(err, want) || err == nil && res.Status != op.Unsupported {
				t.Errorf("after %v, the outcome is %+v, %v", refusal, res, err)
			}
		})
	}
}

func TestLeaderRemembersTheRequestsOfEachSlot(t *testing.T) {
	var s Shipper
	ids := []op.RequestID{{Incarnation: 1, Seq: 1}, {Incarnation: 1, Slot: 1, Seq: 1}, {Incarnation: 2, Seq: 1}}
	for _, want := range []bool{false, true} {
		for _, id := range ids {
			if s.repeated(id) != want {
				t.Errorf("repeated(%v) is %v", id, !want)
			}
		}
	}
}
