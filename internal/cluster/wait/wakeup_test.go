package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// keyOfType returns the result of a read that has found a key.
func keyOfType(typ op.Type) op.Result {
	res := op.Result{Found: true, TS: scriptedNow}
	res.SetKey(op.KeyResult{Type: typ})
	return res
}

// No later change may wake the waiters of a key that already has elements.
func TestFailedReadOfAKeyIsRepeated(t *testing.T) {
	for _, failure := range []op.Result{damaged, {Status: op.Collected}} {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			table := l.s.keys
			l.history = []op.Result{failure, keyOfType(op.TypeList), failure, {Found: true, TS: scriptedNow}}
			table.mu.Lock()
			q := table.addQueue(queueID{key: "k", typ: op.TypeList})
			table.mu.Unlock()
			time.Sleep(time.Second)

			woken := false
			reader := &entryWaiter{entryCondition: &entryCondition{key: "s"}, cancel: func() {}, then: func(res op.Result, _ error) { woken = res.Done }}
			table.mu.Lock()
			table.waitsFor("s")
			contents := q.contents
			table.mu.Unlock()
			table.readTail(t.Context(), reader)
			if contents != filled || !woken {
				t.Errorf("after %+v, the list's contents are %d, and the reader's wake-up is %v", failure, contents, woken)
			}
		})
	}
}

// A read that began before a push must not make the queue forget the push.
func TestOutdatedReadIsIgnored(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		table := l.s.keys
		table.mu.Lock()
		q := table.addQueue(queueID{key: "k", typ: op.TypeList})
		q.waiters = []*keyWaiter{{state: detached}}
		table.update(q, true)
		table.mu.Unlock()
		synctest.Wait()
		if q.contents != filled || l.pages.Load() != 1 {
			t.Errorf("after %d reads, the contents are %d", l.pages.Load(), q.contents)
		}
	})
}

// The context of a call can end while its waiter is being woken. The waiter must keep its position.
func TestEndOfACallAfterItsWakeUp(t *testing.T) {
	w := &keyWaiter{keyCondition: &keyCondition{}, state: woken, stop: func() bool { return true }}
	q := &keyQueue{waiters: []*keyWaiter{w}}
	new(KeyTable).callEnded(q, w, context.Canceled)
	if len(q.waiters) != 1 || w.state != woken {
		t.Errorf("the waiter has the state %d", w.state)
	}
}

func TestOnlyTheRecordOfAKeyChangesItsQueue(t *testing.T) {
	q := &keyQueue{id: queueID{key: "k", typ: op.TypeList}, contents: filled, waiters: []*keyWaiter{{state: detached}}}
	table := &KeyTable{queues: map[queueID]*keyQueue{q.id: q}}
	table.size.Add(1)
	table.Observe([]mvcc.Change{{Name: op.Name{Space: op.SpaceKey, Key: []byte("k"), Sub: []byte("page")}}})
	if q.contents != filled {
		t.Error("the change of a page has emptied the key")
	}
	table.Observe([]mvcc.Change{{Name: op.Key([]byte("k")), Record: mvcc.Record{Type: op.TypeList, Deleted: true}}})
	if q.contents != empty {
		t.Error("the deleted key has elements")
	}
}

func TestWakeUpOfAnEndedCommandIsReleased(t *testing.T) {
	p := &probe{}
	w := &keyWait{state: ended, requests: []*request{{condition: p}}}
	w.notify(0, op.Outcome{Err: errCancelled})
	w.notify(0, op.Outcome{Done: true})
	if p.released != 1 || w.state != ended {
		t.Errorf("there were %d releases, and the state is %d", p.released, w.state)
	}
}

// A woken command passes over its first key only if that was empty, and the second had elements.
func TestWasFirstFilled(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		w := &keyWait{Keys: [][]byte{{1}, {2}}, s: l.s, ctx: t.Context()}
		for i, flags := range [][]byte{{keyAbsent, keyFilled}, {keyFilled, keyAbsent}, {keyFilled, keyFilled}, {keyReserved, keyFilled}, nil} {
			l.flags = flags
			if got := w.wasFirstFilled(wakeUp{key: 1, version: 7}); got != (i == 0) {
				t.Errorf("with the flags %v, it is %v", flags, got)
			}
		}
		l.history = []op.Result{keyOfType(op.TypeSortedSet)}
		if flags := l.s.keys.readAt(t.Context(), keyRequest{typ: op.TypeList, keys: []string{"k"}, at: 7}); flags[0] != keyAbsent {
			t.Errorf("a key of another type has the flag %d", flags[0])
		}
	})
}

// A reader waits on after a key has got another type. It ends, once, with a read that has failed.
func TestReaderEndsWithAFailedRead(t *testing.T) {
	for status, ends := range map[op.Status]bool{damaged.Status: true, op.TooLarge: true, op.WrongType: false, op.OK: false} {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			l.history = []op.Result{{Status: status}}
			var got []op.Outcome
			r := &entryReader{reads: []EntryRead{{Range: &op.StreamRange{Key: []byte("s")}}}, unwatch: func() bool { return true }}
			r.done = func(out []op.Outcome, _ error) { got = append(got, out...) }
			for range 2 {
				if err := l.s.tails.serve([]*entryReader{r}, 7); err != nil {
					t.Fatal(err)
				}
			}
			if !ends && len(got) > 0 || ends && (len(got) != 1 || got[0].Status != status && !errors.Is(got[0].Err, router.ErrFault)) {
				t.Errorf("after status %d, the outcomes are %+v", status, got)
			}
		})
	}
}

func TestCollectedVersionIsReadAtALaterTimestamp(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.history = []op.Result{{Status: op.Collected}, {Found: true}}
		if out, err := l.s.tails.readAt(7, []op.Op{&op.StreamRange{Key: []byte("s")}}); err != nil || len(out) != 1 || !out[0].Found {
			t.Errorf("the read returned %+v, %v", out, err)
		}
		l.history = l.history[:1]
		l.noTime.Store(true)
		if err := l.s.tails.serve([]*entryReader{{reads: []EntryRead{{Range: &op.StreamRange{Key: []byte("s")}}}}}, 7); err == nil {
			t.Error("the read has succeeded without a timestamp")
		}
	})
}

// A blocked command whose request has failed has no waiter, so it must not wait on.
func TestFailedRequestEndsItsCommand(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(context.Context, int) (rpc.Raw, error) {
			return router.EncodeResponse(nil, nil, partition.ErrNoTimestamp), nil
		}
		l.flags = []byte{keyAbsent}
		ctx, cancel := context.WithTimeout(t.Context(), 2*router.DefaultTimeout)
		defer cancel()
		command, got := KeyCommand{Keys: [][]byte{{1}}, Type: op.TypeList}, make(chan error, 1)
		block, _ := l.s.TryKeys(ctx, command)
		block(ctx, func(err error) { got <- err })
		if err := <-got; !errors.Is(err, router.ErrClusterDown) {
			t.Errorf("the pop ended with %v", err)
		}
		for range 2 { // The second reader must not join the request that has failed.
			ctx, cancel := context.WithTimeout(t.Context(), 2*router.DefaultTimeout)
			l.s.AwaitEntries(ctx, []EntryRead{{Range: &op.StreamRange{Key: []byte("s")}}}, func(_ []op.Outcome, err error) { got <- err })
			if err := <-got; !errors.Is(err, router.ErrClusterDown) {
				t.Errorf("the reader ended with %v", err)
			}
			cancel()
			synctest.Wait()
		}
		if n := l.s.KeyWaiters(); n != 0 {
			t.Errorf("%d commands count as blocked", n)
		}
	})
}

func TestCommandNeedsATicketAndALeader(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		command := KeyCommand{Keys: [][]byte{{1}}, Type: op.TypeList}
		l.flags = []byte{keyAbsent}
		l.noTime.Store(true)
		if block, err := l.s.TryKeys(t.Context(), command); block != nil || !errors.Is(err, router.ErrClusterDown) {
			t.Errorf("without a ticket, the error is %v", err)
		}
		l.flags, l.history = nil, []op.Result{damaged}
		if block, err := l.s.TryKeys(t.Context(), command); block != nil || !errors.Is(err, router.ErrFault) {
			t.Errorf("without an admission and a read, the error is %v", err)
		}
	})
}

func TestUnionCoversBothPositions(t *testing.T) {
	low, high := entryPosition{op.StreamID{Milli: 1}, 9}, entryPosition{op.StreamID{Milli: 2}, 8}
	if want := (entryPosition{low.first, high.seen}); low.union(high) != want || high.union(low) != want {
		t.Errorf("the unions are %v and %v, want %v", low.union(high), high.union(low), want)
	}
}
