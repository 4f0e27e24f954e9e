package wait

import (
	"context"
	"errors"
	"testing"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// probe is a condition that records what is done with it.
type probe struct {
	condition
	ctx                     context.Context
	then                    func(op.Result, error)
	entered, left, released int
}

func (p *probe) enter(ctx context.Context, _ *Service, _ *partition.Replica, _ time.Duration, then func(op.Result, error)) {
	p.ctx, p.then = ctx, then
	p.entered++
}

func (p *probe) Append(b []byte) []byte             { return append(b, 'p') }
func (p *probe) leave(*Service, *partition.Replica) { p.left++ }
func (p *probe) release(*Service, *op.Result)       { p.released++ }

func newSession() *session { return &session{wake: func() {}, waiters: map[uint64]*waiter{}} }

func (s *session) add(number uint64, p *probe) *probe {
	s.enqueue(&waiter{number: number, timeout: time.Hour, framedCondition: framedCondition{p}, replica: new(partition.Replica)})
	return p
}

// A duplicate that entered again could acquire a lock that its owner has since released.
func TestRepeatedUpdateAddsNoWaiter(t *testing.T) {
	s := newSession()
	p := s.add(1, &probe{})
	p.then(op.Result{Done: true}, nil)
	s.add(1, p)
	s.close()
	s.add(2, p)
	if p.entered != 1 {
		t.Errorf("the waiter has entered %d times", p.entered)
	}
}

func TestSessionReleasesWhatItCannotDeliver(t *testing.T) {
	s := newSession()
	polled, unpolled, late, refused := s.add(1, &probe{}), s.add(2, &probe{}), s.add(3, &probe{}), s.add(4, &probe{})
	polled.then(op.Result{Done: true}, nil)
	s.takeFinished()
	unpolled.then(op.Result{Done: true}, nil)
	refused.then(op.Result{}, nil)
	s.close()
	if !errors.Is(context.Cause(late.ctx), context.Canceled) {
		t.Errorf("the end of the session has ended a waiter with %v", context.Cause(late.ctx))
	}
	late.then(op.Result{Done: true}, nil)
	if got := [...]int{polled.released, unpolled.released, late.released, refused.released}; got != [...]int{0, 1, 1, 0} {
		t.Errorf("the releases of a polled, an unpolled and a late grant and of a refusal are %v", got)
	}
}

// A cancelled wait for a lock ends like a timeout, so that its client learns of a grant in flight.
func TestCancelledWaiterReportsItsResult(t *testing.T) {
	for _, granted := range []bool{false, true} {
		s := newSession()
		p := s.add(1, &probe{})
		s.cancel(2)
		s.cancel(1)
		if cause := context.Cause(p.ctx); cause != context.DeadlineExceeded {
			t.Errorf("the waiter was ended with %v", cause)
		}
		p.then(op.Result{Done: granted}, nil)
		new(server).report(s.takeFinished()[0])
		if (p.left == 0) != granted || p.released != 0 {
			t.Errorf("granted is %v, and the waiter has left %d times and was released %d times", granted, p.left, p.released)
		}
	}
}

func TestResultsBeyondOneResponseAreKept(t *testing.T) {
	s := newSession()
	for i := range uint64(resultsBatch + 1) {
		s.add(i+1, &probe{}).then(op.Result{Done: true}, nil)
	}
	if first, second := s.takeFinished(), s.takeFinished(); len(first) != resultsBatch || len(second) != 1 || second[0].number != resultsBatch+1 {
		t.Errorf("the responses have %d and %d results", len(first), len(second))
	}
}
