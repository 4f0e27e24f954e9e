package checker

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

func TestRejected(t *testing.T) {
	key, lock := []byte("k"), []byte("l")
	rejected := []*history.Event{
		{Op: &op.Set{Key: key, Value: []byte("rejected")}},
		{Op: &op.LockAcquire{Name: lock, Owner: []byte("loser")}},
	}
	info := func(owner string) *history.Event {
		return &history.Event{Op: &op.LockInfo{Name: lock}, Result: op.Result{Found: true, Lock: &op.LockState{Holds: []op.Hold{{Owner: []byte(owner)}}}}}
	}
	good := []*history.Event{{Op: &op.Get{Key: key}, Result: op.Result{Found: true, Value: []byte("v")}}, info("winner")}
	versions := map[string][]op.Item{"k": {{Rev: 1, Value: []byte("v")}}}
	if found := Rejected(rejected, good, versions); len(found) > 0 {
		t.Error(found)
	}
	if len(Rejected(rejected, append(good[:2:2], &history.Event{Op: &op.Get{Key: key}, Result: op.Result{Found: true, Value: []byte("rejected")}}), versions)) == 0 {
		t.Error("a read of a rejected value was not detected")
	}
	if len(Rejected(rejected, append(good[:2:2], info("loser")), versions)) == 0 {
		t.Error("a rejected lock owner was not detected")
	}
	if len(Rejected(rejected, good, map[string][]op.Item{"k": {{Rev: 1, Value: []byte("v")}, {Rev: 2, Value: []byte("rejected")}}})) == 0 {
		t.Error("a rejected version was not detected")
	}
}
