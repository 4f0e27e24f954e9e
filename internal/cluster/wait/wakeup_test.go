package wait

import (
	"context"
	"errors"
	"testing"
	"time"

	"kahuna/internal/cluster/router"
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
	w.notify(0, op.Outcome{Result: op.Result{Done: true}})
	if p.released != 1 || w.state != ended {
		t.Errorf("there were %d releases, and the state is %d", p.released, w.state)
	}
}

// A woken command passes over its first key only if that was empty, and the second had elements.
func TestWasFirstFilled(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		w := &keyWait{KeyCommand: KeyCommand{Keys: [][]byte{{1}, {2}}}, s: l.s, ctx: t.Context()}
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
