package keyqueue

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
)

// lock requests a pessimistic lock, and returns a function that reports whether it has been granted.
func (l *table) lock(txn op.TxnID, key string) (granted func() bool) {
	done := make(chan bool, 1)
	go func() {
		res, _ := l.RunPessimistic(l.t.Context(), &op.PessimisticLock{Txn: txn, Names: []op.Name{name(key)}, TTLMilli: 60_000, WaitMilli: 60_000})
		if res.Done {
			done <- true
		}
	}()
	synctest.Wait()
	return func() bool {
		synctest.Wait()
		return len(done) > 0
	}
}

// turn acts on a reservation that lasts a second, and returns the transaction that the writer must wait for.
func (l *table) turn(act op.TurnAction, id uint64, after op.TxnID, keys ...string) op.TxnID {
	o := &op.WriterTurn{Act: act, ID: id, After: after}
	if act != op.TurnEnd {
		o.TTLMilli = 1000
	}
	for _, key := range keys {
		o.Names = append(o.Names, name(key))
	}
	res, err := l.deps.Locks.RunTurn(l.t.Context(), o)
	if err != nil {
		l.t.Fatal(err)
	}
	time.Sleep(time.Millisecond)
	return res.TS
}

func TestWhichWritesAPessimisticLockRefuses(t *testing.T) {
	key, writes := []byte(k), []op.Write{{Name: name(k)}}
	reads := op.Multi{Ops: []op.Op{&op.Get{Key: key}, set(j)}}
	withTable(t, func(t *testing.T, l *table) {
		l.lock(1, k)
		for _, c := range []struct {
			o    op.Op
			want string
		}{
			{set(k), "again"},
			{&op.Multi{Ops: []op.Op{set(j), set(k)}}, "again"},
			{&op.Prewrite{Txn: 2, Writes: writes}, "conflict"},
			{&op.Prepare{Txn: 2, Multi: reads}, "conflict"},
			{&op.Prewrite{Txn: 1, Writes: writes}, k},
			{&reads, k},
			{set(j), j},
			{&op.SeqNext{Name: key}, k},
			{&op.LockExtend{Name: key}, k},
			{&op.DeleteExpired{Name: name(k)}, k},
			{&op.LeaseRelease{Name: name(k)}, k},
			{&op.Resolve{Txn: 2, Names: []op.Name{name(k)}}, k},
		} {
			l.forward(c.o, set(j))
			l.expectLog(c.want, j)
		}
		if _, err := l.hold(k).Submit(&op.Effects{Writes: writes}, nil); err != ErrLocked || l.InUse() {
			t.Errorf("effects: %v", err)
		}
		l.writersPass = true
		l.admit(set(k))
		l.expectLog(k)
	})
}

func TestPessimisticLockWaitsForWritesInFlight(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.admit(set(k))
		granted := l.lock(1, k)
		if granted() || !l.lock(2, j)() {
			t.Fatal("the wrong lock waits")
		}
		l.expectLog(k)
		if !granted() {
			t.Error("the lock still waits")
		}
	})
}

func TestWritersAndTransactionsAlternate(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.lock(1, k)
		second := l.lock(2, k)
		if l.turn(op.TurnAwait, 1, 0, k) != 1 {
			t.Fatal("the writer does not wait for the holder")
		}
		release(l.deps.Locks, 1)
		if second() || l.turn(op.TurnAwait, 1, 1, k) != 0 {
			t.Fatal("a transaction has passed the writer")
		}
		l.turn(op.TurnAwait, 2, 0, k)
		l.turn(op.TurnEnd, 1, 0, k)
		if !second() {
			t.Error("a later writer has passed the transaction")
		}
	})
}

func TestWaitingWriterDoesNotBlockWhatItWaitsFor(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.lock(1, k)
		l.turn(op.TurnAwait, 1, 0, k, j, "{b}third")
		if !l.lock(1, j)() {
			t.Error("the holder waits for the writer")
		}
		elsewhere := l.lock(2, "{b}third")
		if elsewhere() {
			t.Error("a younger transaction has passed the writer")
		}
		l.turn(op.TurnAwait, 1, 2, k)
		if !elsewhere() {
			t.Error("the holder in another partition waits for the writer")
		}
	})
}

func TestPreemptionAndExpiryOfATurn(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		a := l.deps.Locks
		l.lock(5, k)
		if l.turn(op.TurnPreempt, 1, 4, k) != 5 {
			t.Fatal("a late request has preempted a later transaction")
		}
		if l.turn(op.TurnPreempt, 1, 5, k) != 0 || a.Held() != 0 {
			t.Fatal("the lock remains")
		}
		if res := confirm(a, 5); !res.Done || len(res.Contention().Names) != 1 {
			t.Errorf("confirmation: %+v", res)
		}
		older := l.lock(4, k)
		time.Sleep(990 * time.Millisecond)
		if older() {
			t.Error("a transaction has passed a writer that has no time left")
		}
		time.Sleep(10 * time.Millisecond)
		if !older() || a.Reserved(name(k)) {
			t.Error("the reservation has not expired")
		}
	})
}

func TestReservationForARetryEndsWithTheNextWrite(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.turn(op.TurnAwait, 1, 0, k)
		l.deps.Locks.updateTurn(&op.WriterTurn{Act: op.TurnEnd, ID: 1, TTLMilli: 1000})
		for _, key := range []string{j, k} {
			l.admit(set(key))
			time.Sleep(time.Millisecond)
			if reserved := l.deps.Locks.Reserved(name(k)); reserved != (key == j) {
				t.Errorf("reserved after a write of %s: %t", key, reserved)
			}
		}
	})
}
