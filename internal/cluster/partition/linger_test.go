package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// TestLinger checks how long clean-up stays in the queue, and what it leaves with.
func TestLinger(t *testing.T) {
	cleanUp, write := &op.Resolve{}, &op.Set{}
	for _, c := range []struct {
		name  string
		do    func(q *queue, put func(op.Op))
		waits time.Duration
		units int
	}{
		{"alone", func(_ *queue, put func(op.Op)) { put(cleanUp); put(&op.DeleteRecord{}) }, lingerTime, 2},
		{"until another comes", func(_ *queue, put func(op.Op)) { put(cleanUp); time.Sleep(lingerTime / 4); put(write) }, lingerTime / 4, 2},
		{"behind another", func(q *queue, put func(op.Op)) { q.hold(); put(write); put(cleanUp); q.release() }, 0, 2},
		{"until a request meets an intent", func(q *queue, put func(op.Op)) {
			put(cleanUp)
			time.Sleep(lingerTime / 4)
			q.suspendLinger(lingerSuspension)
		}, lingerTime / 4, 1},
		{"soon after that", func(q *queue, put func(op.Op)) { q.suspendLinger(lingerSuspension); put(cleanUp) }, 0, 1},
		{"long after that", func(q *queue, put func(op.Op)) {
			q.suspendLinger(lingerSuspension)
			time.Sleep(lingerSuspension)
			put(cleanUp)
		}, lingerSuspension + lingerTime, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := newQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 10, EntryBytes: 1000})
				for range 2 { // the second round must behave like the first
					time.Sleep(lingerSuspension)
					began := time.Now()
					go c.do(q, func(o op.Op) {
						if err := q.put(&Pending{ops: fsm.RequestBatch{o}}); err != nil {
							t.Error(err)
						}
					})
					taken := q.take()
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
		q := newQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 1, EntryBytes: 1000})
		for range 3 {
			if err := q.put(&Pending{ops: fsm.RequestBatch{&op.Resolve{}}}); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now()
		for range 3 {
			if n := len(q.take()); n != 1 {
				t.Errorf("%d batches in an entry", n)
			}
		}
		if waited := time.Since(began); waited != lingerTime {
			t.Errorf("they waited %v", waited)
		}
	})
}

// Once a read or write has met an intent, clean-up no longer lingers.
func TestIntentSuspendsLinger(t *testing.T) {
	name := op.Key([]byte("k"))
	for what, meet := range map[string]func(r *Replica) ([]op.Result, error){
		"a read": func(r *Replica) ([]op.Result, error) {
			return r.Read(context.Background(), mvcc.Latest, []op.Op{&op.Get{Key: name.Key}})
		},
		"a write": func(r *Replica) ([]op.Result, error) { return r.Write(context.Background(), setTo("k", "2")) },
	} {
		t.Run(what, func(t *testing.T) {
			onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
				r.awaitLead(t)
				prepare := &op.Prepare{Multi: op.Multi{Ops: []op.Op{&op.Set{Key: name.Key, Value: []byte("1")}}}, Txn: 1, Primary: op.Key([]byte("home"))}
				if res, err := r.Write(t.Context(), fsm.RequestBatch{prepare}); err != nil || res[0].Status != op.OK {
					t.Fatal(res, err)
				}
				resolved := func() time.Duration {
					began := time.Now()
					if _, err := r.Write(t.Context(), fsm.RequestBatch{&op.Resolve{Txn: 1, Names: []op.Name{op.Key([]byte("other"))}}}); err != nil {
						t.Fatal(err)
					}
					return time.Since(began)
				}
				if took := resolved(); took < lingerTime {
					t.Errorf("before the intent was met, Resolve took only %v", took)
				}
				if res, err := meet(r); err != nil || res[0].Status != op.Blocked {
					t.Fatal(res, err)
				}
				if took := resolved(); took >= lingerTime {
					t.Errorf("after it was met a resolution took %v", took)
				}
			})
		})
	}
}
