package keyqueue

import (
	"errors"
	"testing"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// forward admits a message from another node, with one batch for each operation.
func (l *table) forward(ops ...op.Op) *proposal.Pending {
	l.t.Helper()
	var batches []fsm.RequestBatch
	var encoded []byte
	for _, o := range ops {
		batches, encoded = append(batches, fsm.RequestBatch{o}), fsm.AppendBatch(encoded, fsm.RequestBatch{o})
	}
	p := proposal.Forwarded(batches, encoded, fsm.RequestID{Seq: 1})
	if err := l.Admit(p); err != nil {
		l.t.Fatal(err)
	}
	return p
}

// remote sends a request for the remote latch of a transaction, and reports whether it holds the latch.
func (l *table) remote(act op.LatchAction, txn op.TxnID, keys ...string) bool {
	l.t.Helper()
	o := &op.KeyLatch{Act: act, Txn: txn}
	for _, key := range keys {
		o.Names = append(o.Names, name(key))
	}
	res, err := l.RunRemote(l.t.Context(), o)
	if err != nil {
		l.t.Fatal(err)
	}
	return res.Done
}

func TestWhichWritesWaitForALatch(t *testing.T) {
	key, writes := []byte(k), []op.Write{{Name: name(k)}}
	withTable(t, func(t *testing.T, l *table) {
		for _, c := range []struct {
			o     op.Op
			waits bool
		}{
			{set(k), true},
			{&op.SeqNext{Name: key}, true},
			{&op.Multi{Ops: []op.Op{set(j), set(k)}}, true},
			{set(j), false},
			{&op.Get{Key: key}, false},
			{&op.LockAcquire{Name: key}, false},
			{&op.DeleteExpired{Name: name(k)}, false},
			{&op.Effects{Writes: writes, Versions: []op.ReadVersion{{Name: name(k)}}}, false},
			{&op.CommitRecord{Txn: 1, Primary: name(k)}, false},
		} {
			u := l.hold(k)
			l.admit(set("{b}other"), c.o)
			before := l.finishAll(applied)
			u.Release()
			if after := l.finishAll(applied); (before == "") != c.waits || (after == "") == c.waits {
				t.Errorf("%T: %q during the latch and %q after it", c.o, before, after)
			}
		}
	})
}

// Neither transactions nor plain writes can starve the others, and a transaction sees the writes before it.
func TestWritesAndLatchesAlternate(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		first, second := l.hold(k), l.ask(k)
		l.admit(set(k))
		third := l.ask(k)
		l.admit(set(k), set(k))
		first.Release()
		l.expectLog()
		if !second.granted() {
			t.Fatal("a write has passed a waiting latch")
		}
		second.Release()
		if third.ended() {
			t.Fatal("a latch did not wait for the writes before it")
		}
		l.expectLog(k, k, k)
		if !third.granted() {
			t.Fatal(third.err)
		}
	})
}

func TestWriteOfTwoKeysWaitsForBoth(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		a, b := l.hold(k), l.hold(j)
		l.admit(set(k))
		l.admit(set(k), set(j))
		a.Release()
		l.expectLog(k)
		b.Release()
		l.expectLog(k, j)
		if l.InUse() {
			t.Error("a key is still in use")
		}
	})
}

// A write that bypasses the latches also replaces what they have in flight.
func TestWriteBetweenLatchesEndsTheChain(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.mustSubmit(l.hold(k), "1")
		l.admit(set(k))
		r := l.ask(k)
		if r.ended() {
			t.Fatal("the latch did not wait")
		}
		l.expectLog(k, k)
		if !r.granted() {
			t.Fatal(r.err)
		}
		l.expectValue(r.Latch, name(k), "")
	})
}

func TestForwardedMessageDoesNotWaitLongForOneKey(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		u := l.hold(k)
		l.admit(set(k))
		l.forward(set(j), set(k))
		next := l.ask(k)
		l.expectLog()
		time.Sleep(forwardedWaitMax)
		l.expectLog(j, "again")
		l.forward(set(k))
		l.expectLog("again")

		// The key stays open for the retries, and then goes to the next latch.
		u.Release()
		l.expectLog(k)
		l.forward(set(k))
		l.expectLog(k)
		if next.ended() {
			t.Error("the next latch has closed the key at once")
		}
		time.Sleep(OpenMax)
		if !next.granted() {
			t.Error("the key stays open")
		}
	})
}

// Every write that has waited gets an outcome, also if the queue refuses it by then.
func TestWaitingWriteFailsIfTheQueueHasStopped(t *testing.T) {
	reason := errors.New("stopped")
	withTable(t, func(t *testing.T, l *table) {
		u := l.hold(k)
		l.remote(op.LatchAcquire, 1, j)
		waiting := []*proposal.Pending{l.admit(set(k)), l.forward(set(k)), l.admit(set(j))}
		l.deps.Queue.Stop(reason)
		time.Sleep(2 * forwardedWaitMax)
		u.Release()
		l.remote(op.LatchIdle, 1, j)
		for i, p := range waiting {
			select {
			case <-p.Done():
			default:
				t.Fatalf("write %d has no outcome", i)
			}
			if _, err := p.Result(); err != reason {
				t.Errorf("write %d: %v", i, err)
			}
		}
	})
}

// A commit must not wait for a latch, whose holder may be waiting for one of its intents.
func TestTwoPhaseCommitNeverWaitsForALatch(t *testing.T) {
	prewrite := func(txn op.TxnID, space op.Space) op.Op {
		return &op.Prewrite{Txn: txn, Primary: op.Name{Space: space, Key: []byte(k)}, Writes: []op.Write{{Name: name(k)}}}
	}
	multi := op.Multi{Ops: []op.Op{set(k)}}
	withTable(t, func(t *testing.T, l *table) {
		l.remote(op.LatchAcquire, 1, k)
		for _, o := range []op.Op{
			prewrite(2, op.SpaceKey), &op.PrewriteSince{Prewrite: *prewrite(2, op.SpaceKey).(*op.Prewrite)},
			&op.Prepare{Multi: multi, Txn: 2, Primary: name(k)}, &op.CommitMulti{Multi: multi, Txn: 2, Primary: name(k)},
		} {
			l.admit(o)
			l.expectLog("conflict")
		}
		for _, o := range []op.Op{prewrite(1, op.SpaceKey), prewrite(2, op.SpaceTxn), prewrite(2, op.SpaceLease)} {
			l.admit(o)
			l.expectLog(k)
		}
		l.admit(&op.Prepare{Ops: []op.Op{set(j)}, Txn: 2, Primary: name(j)})
		l.expectLog(j)
		l.remote(op.LatchRelease, 1, k)
		l.mustSubmit(l.hold(k), "1")
		l.admit(prewrite(2, op.SpaceKey))
		l.expectLog(k, k)
	})
}

func TestRemoteLatchLastsWhileItIsRenewed(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		if !l.remote(op.LatchAcquire, 1, k) {
			t.Fatal("a free key was not granted")
		}
		for range 5 {
			if l.remote(op.LatchAcquire, 2, k) || !l.remote(op.LatchAcquire, 1, k) {
				t.Fatal("the latch has changed its holder")
			}
		}
		l.remote(op.LatchAcquire, 2, k)
		time.Sleep(pollWait / 2)
		if !l.remote(op.LatchAcquire, 2, k) {
			t.Fatal("the latch of a silent coordinator did not end")
		}
		l.remote(op.LatchRelease, 2, k)
		l.remote(op.LatchIdle, 3, k)
		l.remote(op.LatchRelease, 4, k)
		if l.InUse() || len(l.Latches.remote) > 0 {
			t.Error("a latch is left")
		}
	})
}

func TestRemoteLatchOfAMovedKey(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		res, err := l.RunRemote(t.Context(), &op.KeyLatch{Act: op.LatchAcquire, Txn: 1, Names: []op.Name{name(foreign)}})
		if err != nil || res.Status != op.Moved || l.InUse() {
			t.Errorf("%+v, %v", res, err)
		}
		l.remote(op.LatchAcquire, 1, k)
		l.remote(op.LatchRelease, 1, foreign)
		if l.InUse() {
			t.Error("a release was refused because its key has moved")
		}
	})
}

// The coordinator's snapshot must include the writes of all earlier holders.
func TestRemoteLatchWaitsForWritesInFlight(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.mustSubmit(l.hold(k), "1")
		res, err := l.RunRemote(t.Context(), &op.KeyLatch{Act: op.LatchAcquire, Txn: 1, Names: []op.Name{name(k)}})
		if res.Done || !errors.Is(err, proposal.ErrNotLeader) {
			t.Errorf("%+v, %v", res, err)
		}
	})
}

func TestWritesBehindRemoteLatches(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.remote(op.LatchAcquire, 1, k)
		l.remote(op.LatchAcquire, 2, k)
		l.admit(set(k))
		l.remote(op.LatchRelease, 1, k)
		l.expectLog(k) // It has passed the waiting remote latch.

		// Writes pass while the holder waits in another partition, unless they need a further key.
		u := l.hold(j)
		l.admit(set(k))
		l.admit(set(k), set(j))
		l.expectLog()
		l.remote(op.LatchIdle, 2, k)
		l.admit(set(k))
		l.expectLog(k, k)

		l.remote(op.LatchAcquire, 2, k)
		l.forward(set(k))
		l.expectLog("again")
		u.Release()
	})
}

// All queues order their waiting latches in the same way. A write that passes a remote latch in one
// queue must pass the later latches in its other queues too, or they would wait in a cycle.
func TestWriteThatPassesARemoteLatchCannotDeadlock(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		holder := l.hold(k, j)
		l.remote(op.LatchAcquire, 1, k, "{b}third")
		local := l.ask("{b}third", j)
		l.admit(set(k), set(j))
		holder.Release()
		l.expectLog(k, j)
		l.remote(op.LatchRelease, 1, k)
		if !local.granted() {
			t.Error("the local latch still waits")
		}
	})
}

// A write waits for the holder of each of its keys, also for one that has arrived after a remote latch
// that the write passes.
func TestWriteDoesNotPassAHolder(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		first := l.hold(k)
		l.remote(op.LatchAcquire, 1, k)
		later := l.hold(j)
		l.admit(set(k), set(j))
		first.Release()
		l.expectLog()
		later.Release()
		l.expectLog(k, j)
	})
}

// The timer of a latch that has ended may still fire, and must leave the transaction's next latch alone.
func TestEndOfAnEarlierRemoteLatch(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		l.remote(op.LatchAcquire, 1, k)
		earlier := l.Latches.remote[1]
		l.remote(op.LatchRelease, 1, k)
		l.remote(op.LatchAcquire, 1, k)
		l.mu.Lock()
		l.endRemote(earlier)
		l.mu.Unlock()
		l.remote(op.LatchRelease, 1, k)
		if l.InUse() {
			t.Error("the second latch was not released")
		}
	})
}

// The success of earlier effects says nothing about a plain write that was queued behind them.
func TestReleaseKeepsAnUntrackedWrite(t *testing.T) {
	withTable(t, func(t *testing.T, l *table) {
		first := l.hold(k)
		l.mustSubmit(first, "1")
		second := l.hold(k)
		l.expectLog(k)
		l.mustSubmit(second, "2")
		l.admit(set(k))
		first.Release()
		if l.ask(k).ended() {
			t.Error("the next latch did not wait")
		}
		l.expectLog(k, k)
	})
}

// A large commit may hold the latch of its primary key while it extends its record.
func TestExtensionOfARecordWaitsForNoLatch(t *testing.T) {
	if waitsForLatch(&op.ExtendTxn{Primary: op.Key([]byte("a"))}) {
		t.Error("the extension would wait for its own transaction")
	}
}
