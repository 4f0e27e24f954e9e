package coord_test

import (
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/txn/coord"
)

func TestLockInfoHasTheRemainingTime(t *testing.T) {
	scripted(t, func(w *world) {
		name := []byte(w.keys[0])
		acquire := func(owner string) op.Op {
			return &op.LockAcquire{Name: name, Owner: []byte(owner), TTLMilli: 10_000, Shared: true}
		}
		want := func(s session, situation string, millis ...int64) {
			for i, h := range s.do(&op.LockInfo{Name: name})[0].Lock.Holds {
				if h.TTLMilli > millis[i] || h.TTLMilli < millis[i]-100 {
					w.t.Errorf("%s: %s has %d ms left, want %d", situation, h.Owner, h.TTLMilli, millis[i])
				}
			}
		}
		w.must(acquire("other"))
		time.Sleep(3 * time.Second)
		s := w.begin(w.c, coord.BeginOptions{})
		time.Sleep(time.Second)
		s.do(acquire("own"))
		want(s, "while held", 6000, 10_000)
		w.must(&op.LockRelease{Name: name, Owner: []byte("other")})
		want(s, "at the snapshot, after a later release", 7000, 10_000)
		if err := s.commit(); err == nil {
			w.t.Error("the transaction has committed")
		}
	})
}

// The release has removed the hold's timer before the leader completes the result of the read.
func TestLockInfoInTheEntryOfTheRelease(t *testing.T) {
	scripted(t, func(w *world) {
		name, owner := []byte(w.keys[0]), []byte("me")
		w.must(&op.LockAcquire{Name: name, Owner: owner, TTLMilli: 10_000})
		time.Sleep(3 * time.Second)
		out := w.must(&op.Multi{Ops: []op.Op{&op.LockInfo{Name: name}, &op.LockRelease{Name: name, Owner: owner}}})
		if left := out[0].Sub[0].Lock.Holds[0].TTLMilli; left > 7000 || left < 6900 {
			w.t.Errorf("the hold has %d ms left, want 7000", left)
		}
	})
}
