package partition

import (
	"testing"
	"time"

	"kahuna/internal/op"
)

func newPessimisticTable() (*pessimisticTable, *handClock) {
	c := &handClock{}
	a := &pessimisticTable{clock: c}
	a.reset(true)
	return a, c
}

func ask(a *pessimisticTable, id op.TxnID) (*pessimisticWaiter, op.Result) {
	w, res, _ := a.begin(&op.PessimisticLock{Txn: id, Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: time.Hour.Milliseconds()})
	return w, res
}

func release(a *pessimisticTable, id op.TxnID) {
	_, _, _ = a.begin(&op.PessimisticLock{Txn: id, Act: op.PessimisticRelease})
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
		if a.held(); len(a.txns) > 0 {
			t.Errorf("%d transactions are never purged", len(a.txns))
		}
	})
}
