package keyqueue

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition/proposal"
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

func confirm(a *PessimisticLocks, id op.TxnID) op.Result {
	_, res := a.begin(&op.PessimisticLock{Txn: id, Act: op.PessimisticConfirm, TTLMilli: time.Hour.Milliseconds()})
	return res
}

// A transaction waits only for an older or a confirmed one, so no cycle of waits can form.
func TestWoundWait(t *testing.T) {
	a, _ := newPessimisticTable()
	ask(a, 5)
	if w, res := ask(a, 5); w != nil || !res.Done || a.txns[5].wounded {
		t.Fatal("a transaction conflicts with itself")
	}
	if _, res := ask(a, 4); !res.Done {
		t.Fatal("an older transaction waits for a younger one")
	}
	if _, res := ask(a, 5); res.Status != op.Conflict || confirm(a, 5).Status != op.Conflict {
		t.Error("the younger transaction is not told that it has lost its lock")
	}
	if !confirm(a, 4).Done || !confirm(a, 9).Done {
		t.Error("a confirmation has failed")
	}
	youngest, _ := ask(a, 7)
	younger, _ := ask(a, 6)
	older, _ := ask(a, 3)
	if youngest == nil || younger == nil || older == nil {
		t.Fatal("a confirmed transaction has lost its lock")
	}
	holder := op.TxnID(4)
	for i, next := range []*pessimisticWaiter{older, younger, youngest} {
		release(a, holder)
		if len(next.done) != 1 || !(<-next.done).Done || len(a.waiting) != 2-i {
			t.Fatalf("transaction %d is not next, or not alone", next.o.Txn)
		}
		holder = next.o.Txn
	}
}

func TestLockedRangesConflictWithTheirKeys(t *testing.T) {
	key := func(key string) *op.PessimisticLock {
		return &op.PessimisticLock{Names: []op.Name{op.Key([]byte(key))}}
	}
	scan := func(s op.ScannedRange) *op.PessimisticLock {
		s.Space = cmp.Or(s.Space, op.SpaceKey)
		return &op.PessimisticLock{Scans: []op.ScannedRange{s}}
	}
	prefix := func(p string) *op.PessimisticLock { return scan(op.ScannedRange{Prefix: []byte(p)}) }
	left, right := scan(op.ScannedRange{To: middle}), scan(op.ScannedRange{From: middle})
	below, above := scan(op.ScannedRange{End: []byte("m")}), scan(op.ScannedRange{Start: []byte("m")})
	locks := scan(op.ScannedRange{Space: op.SpaceLock})
	for i, c := range []struct {
		a, b     *op.PessimisticLock
		conflict bool
	}{
		{key("a"), key("b"), false}, {key("ab"), prefix("a"), true}, {key("b"), prefix("a"), false}, {key("a"), locks, false},
		{key(k), left, true}, {key(k), right, false},
		{prefix("a"), prefix("ab"), true}, {prefix("a"), prefix("b"), false}, {prefix(""), locks, false},
		{left, left, true}, {left, right, false}, {below, below, true}, {below, above, false},
	} {
		for _, order := range [][2]op.PessimisticLock{{*c.a, *c.b}, {*c.b, *c.a}} {
			a, _ := newPessimisticTable()
			order[0].Txn, order[1].Txn = 1, 2
			a.begin(&order[0])
			w, _ := a.begin(&order[1])
			release(a, 1)
			if (w != nil) != c.conflict || w != nil && len(w.done) == 0 {
				t.Errorf("case %d: waited %v", i, w != nil)
			}
		}
	}
}

func TestPessimisticLocksExpireUnlessRenewed(t *testing.T) {
	a, c := newPessimisticTable()
	renew := func(id op.TxnID, ttl time.Duration) {
		a.begin(&op.PessimisticLock{Txn: id, Act: op.PessimisticRenew, TTLMilli: ttl.Milliseconds()})
	}
	ask(a, 1)
	w, _ := ask(a, 2)
	c.mono = 59 * time.Minute
	renew(1, time.Hour)
	renew(1, time.Second) // A late request does not shorten the locks.
	renew(3, time.Hour)
	c.mono = 118 * time.Minute
	if a.Held() != 1 || len(w.done) > 0 || a.txns[3] != nil {
		t.Fatal("a renewed lock has ended")
	}
	confirm(a, 1)
	c.mono = 177 * time.Minute
	if a.Held() != 1 || len(w.done) > 0 {
		t.Fatal("a confirmed lock has ended")
	}
	c.mono = 179 * time.Minute
	renew(3, time.Hour)
	if len(w.done) == 0 {
		t.Error("the lock did not expire")
	}
}

func TestWaysInWhichAPessimisticWaitEnds(t *testing.T) {
	closed := errors.New("closed")
	type stop = context.CancelCauseFunc
	for what, c := range map[string]struct {
		end  func(a *PessimisticLocks, closeReplica stop)
		done bool
		err  error
	}{
		"release": {end: func(a *PessimisticLocks, _ stop) { release(a, 1) }, done: true},
		"timeout": {end: func(*PessimisticLocks, stop) {}},
		"reset":   {end: func(a *PessimisticLocks, _ stop) { a.Reset() }, err: proposal.ErrNotLeader},
		"close":   {end: func(_ *PessimisticLocks, closeReplica stop) { closeReplica(closed) }, err: closed},
	} {
		synctest.Test(t, func(t *testing.T) {
			replica, closeReplica := context.WithCancelCause(t.Context())
			defer closeReplica(nil)
			a := NewPessimisticLocks(replica, &manualClock{})
			o := &op.PessimisticLock{Txn: 1, Names: []op.Name{op.Key([]byte("k"))}, TTLMilli: 60_000, WaitMilli: 1000}
			if res, err := a.Run(t.Context(), o); err != nil || !res.Done {
				t.Fatal(res, err)
			}
			time.AfterFunc(time.Millisecond, func() { c.end(a, closeReplica) })
			res, err := a.Run(t.Context(), &op.PessimisticLock{Txn: 2, Names: o.Names, TTLMilli: 60_000, WaitMilli: 1000})
			a.mu.Lock()
			defer a.mu.Unlock()
			if res.Done != c.done || err != c.err || len(a.waiting) > 0 {
				t.Errorf("%s: %+v, %v, %d waiters", what, res, err, len(a.waiting))
			}
		})
	}
}

// The transaction must learn of a lock that it was granted just as it stopped waiting.
func TestCancelledWaiterKeepsItsGrant(t *testing.T) {
	a, _ := newPessimisticTable()
	ask(a, 1)
	w, _ := ask(a, 2)
	release(a, 1)
	if res, ok := a.cancel(w); !ok || !res.Done {
		t.Errorf("%+v, %v", res, ok)
	}
}

// Beyond its limits, the table lets transactions proceed without locks.
func TestPessimisticTableIsBounded(t *testing.T) {
	a, _ := newPessimisticTable()
	ask(a, 1)
	for id := range op.TxnID(pessimisticWaitersMax) {
		ask(a, 2+id)
	}
	if w, res := ask(a, 2+pessimisticWaitersMax); w != nil || !res.Done {
		t.Errorf("a request beyond the limit of waiters: %+v", res)
	}
	a.Reset()
	many := &op.PessimisticLock{Txn: 1, TTLMilli: 1000, Scans: make([]op.ScannedRange, pessimisticRangesMax+1)}
	for i := range pessimisticLocksMax + 1 {
		many.Names = append(many.Names, op.Key([]byte(strconv.Itoa(i))))
	}
	a.begin(many)
	if n := a.Held(); n != pessimisticLocksMax+pessimisticRangesMax {
		t.Errorf("%d locks are held", n)
	}
}
