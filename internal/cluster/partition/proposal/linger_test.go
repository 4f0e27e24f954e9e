package proposal

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// TestLinger checks how long clean-up stays in the queue, and what it leaves with.
func TestLinger(t *testing.T) {
	cleanUp, write := &op.Resolve{}, &op.Set{}
	for _, c := range []struct {
		name  string
		do    func(q *Queue, put func(op.Op))
		waits time.Duration
		units int
	}{
		{"alone", func(_ *Queue, put func(op.Op)) { put(cleanUp); put(&op.DeleteRecord{}) }, LingerTime, 2},
		{"until another comes", func(_ *Queue, put func(op.Op)) { put(cleanUp); time.Sleep(LingerTime / 4); put(write) }, LingerTime / 4, 2},
		{"behind another", func(q *Queue, put func(op.Op)) { q.Hold(); put(write); put(cleanUp); q.Release() }, 0, 2},
		{"until a request meets an intent", func(q *Queue, put func(op.Op)) {
			put(cleanUp)
			time.Sleep(LingerTime / 4)
			q.suspendLinger(lingerSuspension)
		}, LingerTime / 4, 1},
		{"soon after that", func(q *Queue, put func(op.Op)) { q.suspendLinger(lingerSuspension); put(cleanUp) }, 0, 1},
		{"long after that", func(q *Queue, put func(op.Op)) {
			q.suspendLinger(lingerSuspension)
			time.Sleep(lingerSuspension)
			put(cleanUp)
		}, lingerSuspension + LingerTime, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := NewQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 10, EntryBytes: 1000})
				for range 2 { // the second round must behave like the first
					time.Sleep(lingerSuspension)
					began := time.Now()
					go c.do(q, func(o op.Op) {
						if err := q.Put(&Pending{Ops: fsm.RequestBatch{o}}); err != nil {
							t.Error(err)
						}
					})
					taken := q.Take()
					if waited := time.Since(began); waited != c.waits || len(taken) != c.units {
						t.Errorf("%d batches after %v, want %d after %v", len(taken), waited, c.units, c.waits)
					}
				}
			})
		})
	}
}

// Lingering batches that did not fit into the entry do not linger again.
func TestLingerOfLeftoverBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 1, EntryBytes: 1000})
		for range 3 {
			if err := q.Put(&Pending{Ops: fsm.RequestBatch{&op.Resolve{}}}); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now()
		for range 3 {
			if n := len(q.Take()); n != 1 {
				t.Errorf("%d batches in an entry", n)
			}
		}
		if waited := time.Since(began); waited != LingerTime {
			t.Errorf("they waited %v", waited)
		}
	})
}

// A request that has met an intent waits for its clean-up, and an empty request is no clean-up.
func TestWhatDoesNotLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 10, EntryBytes: 1000})
		lingers := func(ops ...op.Op) bool {
			began := time.Now()
			if err := q.Put(New(ops)); err != nil {
				t.Fatal(err)
			}
			q.Take()
			return time.Since(began) > 0
		}
		q.NoticeIntents([]op.Result{{}})
		if lingers() || !lingers(&op.Resolve{}) {
			t.Error("only clean-up lingers")
		}
		q.NoticeIntents([]op.Result{{}, {Status: op.Blocked}})
		if lingers(&op.Resolve{}) {
			t.Error("clean-up lingers after an intent was met")
		}
	})
}
