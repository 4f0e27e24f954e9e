package fsm

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
)

// The check of a hold passes an intent if the hold exists whether or not the intent commits. With 100 other holders,
// the hold has a record of its own.
func TestCheckOfAHoldBehindAnIntent(t *testing.T) {
	me, other := ownerName(1), ownerName(0)
	extend := func(owner []byte, milli int64) op.Op {
		return &op.LockExtend{Name: testLock, Owner: owner, TTLMilli: milli}
	}
	acquire := func(owner []byte) op.Op {
		return &op.LockAcquire{Name: testLock, Owner: owner, TTLMilli: 100, Shared: true}
	}
	pipeline := &op.Pipeline{Name: op.Lock(testLock), Behind: []uint32{1, 0}}
	for name, test := range map[string]struct {
		ops     []op.Op
		elapsed int64
		passes  bool
	}{
		"read":                         {ops: []op.Op{&op.LockInfo{Name: testLock}}, passes: true},
		"extension":                    {ops: []op.Op{extend(me, 1000)}, passes: true},
		"extension of another":         {ops: []op.Op{extend(other, 1000)}, passes: true},
		"release of another":           {ops: []op.Op{release(string(other))}, passes: true},
		"new holder":                   {ops: []op.Op{acquire([]byte("new"))}, passes: true},
		"pipelined extensions":         {ops: []op.Op{extend(me, 500), extend(me, 1000), pipeline}, passes: true},
		"release":                      {ops: []op.Op{release(string(me))}},
		"pipelined release":            {ops: []op.Op{extend(me, 500), release(string(me)), pipeline}},
		"new token":                    {ops: []op.Op{release(string(me)), acquire(me)}},
		"break":                        {ops: []op.Op{&op.LockBreak{Name: testLock, AnyOwner: true}}},
		"run out unless it commits":    {ops: []op.Op{extend(me, 1000)}, elapsed: 200},
		"run out unless it is aborted": {ops: []op.Op{extend(me, 10)}, elapsed: 50},
	} {
		for _, others := range []int{1, 100} {
			t.Run(fmt.Sprint(name, "/", others), func(t *testing.T) {
				r := newReplica(t, op.Position{}, op.Position{})
				r.rules = op.V8
				r.share(0)
				check := &op.LockHeld{Name: testLock, Token: r.share(1)}
				for i := 2; i <= others; i++ {
					r.share(i)
				}
				primary := op.Lock(testLock)
				part := &op.Part{Anchors: []op.Name{primary}, Deadline: r.now.Add(1000)}
				expectEqual(t, "prepared", r.one(&op.Prepare{Ops: test.ops, Txn: r.now, Primary: primary, Part: part}).Done, true)
				r.elapse(test.elapsed)
				expectEqual(t, "the status without the owner", r.one(check).Status, op.Blocked)
				check.Owner = me
				if res := r.one(check); res.Done != test.passes || (res.Status == op.Blocked) == test.passes {
					t.Errorf("got %+v", res)
				}
			})
		}
	}
}
