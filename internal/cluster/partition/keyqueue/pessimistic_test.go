package keyqueue

import (
	"context"
	"testing"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
)

// manualClock is a clock that the test advances.
type manualClock struct {
	clock.Clock
	mono time.Duration
}

func (c *manualClock) Mono() time.Duration { return c.mono }

func newPessimisticTable() (*PessimisticLocks, *manualClock) {
	c := &manualClock{}
	return NewPessimisticLocks(context.Background(), c), c
}

func ask(a *PessimisticLocks, id op.TxnID) (*pessimisticWaiter, op.Result) {
	return a.begin(&op.PessimisticLock{Txn: id, Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: time.Hour.Milliseconds()})
}

func release(a *PessimisticLocks, id op.TxnID) {
	a.begin(&op.PessimisticLock{Txn: id, Act: op.PessimisticRelease})
}

// A request that arrives or is granted after its transaction has ended gets no lock, because
// nothing would release it.
func TestNoLocksAfterRelease(t *testing.T) {
	t.Run("waiting", func(t *testing.T) {
		a, _ := newPessimisticTable()
		ask(a, 1)
		w, _ := ask(a, 2)
		release(a, 2)
		if res := <-w.done; res.Status != op.Conflict {
			t.Errorf("the waiter got %+v", res)
		}
		release(a, 1)
		if _, res := ask(a, 3); !res.Done {
			t.Errorf("the lock is not free: %+v", res)
		}
	})
	t.Run("late", func(t *testing.T) {
		a, c := newPessimisticTable()
		release(a, 2)
		if _, res := ask(a, 2); res.Status != op.Conflict {
			t.Errorf("what came late has %+v", res)
		}
		if _, res := ask(a, 3); !res.Done {
			t.Errorf("the lock is not free: %+v", res)
		}
		release(a, 3)
		c.mono += time.Minute
		a.Held()
		if len(a.txns) > 0 {
			t.Errorf("%d transactions are never purged", len(a.txns))
		}
	})
}
