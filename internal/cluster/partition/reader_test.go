package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// A read that began before a snapshot replaced the state is refused, because the store may hold
// parts of both.
func TestReadAcrossARestore(t *testing.T) {
	c := &counterClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), setTo("a", "1")); err != nil {
			t.Fatal(err)
		}
		at, _ := c.Next(t.Context(), 2)
		ticket := r.maxRead.register(writeSet{}) // holds the read until it ends
		read := make(chan error)
		go func() {
			_, err := r.Read(context.Background(), at, []op.Op{&op.Get{Key: []byte("a")}})
			read <- err
		}()
		synctest.Wait()
		var stream bytes.Buffer
		if _, err := r.machine.Snapshot(&stream); err != nil {
			t.Fatal(err)
		}
		if err := r.machine.Restore(&stream); err != nil {
			t.Fatal(err)
		}
		r.maxRead.end(ticket)
		if err := <-read; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the read ends with %v", err)
		}
	})
}

// A read that began before the replica was destroyed is refused.
func TestReadAcrossARemoval(t *testing.T) {
	c := &counterClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		at, _ := c.Next(t.Context(), 2)
		ticket := r.maxRead.register(writeSet{}) // holds the read until it ends
		read := make(chan error)
		go func() {
			_, err := r.Read(context.Background(), at, []op.Op{&op.Get{Key: []byte("a")}})
			read <- err
		}()
		synctest.Wait()
		r.machine.InvalidateReads()
		r.maxRead.end(ticket)
		if err := <-read; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the read ends with %v", err)
		}
	})
}

// A prepared read is refused if the replica has lost its leadership since, even if it leads again.
func TestPreparedReadAcrossTerms(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		p := r.PrepareRead(t.Context(), Confirmer{}, mvcc.Latest, []op.Op{&op.Get{Key: []byte("a")}})
		term := r.term.Load()
		defer r.term.Store(term)
		for now, want := range map[uint64]error{0: ErrNotLeader, term: nil, term + 1: ErrNotLeader} {
			r.term.Store(now)
			if _, err := p.Run(t.Context()); !errors.Is(err, want) {
				t.Errorf("a read of term %d ends with %v in term %d, want %v", term, err, now, want)
			}
		}
	})
}

// overtakenClock runs a function once, right after it has allocated a timestamp.
type overtakenClock struct {
	counterClock
	then atomic.Pointer[func()]
}

func (c *overtakenClock) Next(ctx context.Context, n int) (op.Timestamp, error) {
	at, err := c.counterClock.Next(ctx, n)
	if then := c.then.Swap(nil); then != nil {
		(*then)()
	}
	return at, err
}

func (c *overtakenClock) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := c.Next(ctx, n)
	return first, nil, err
}

// A read that meets an expired key runs at a timestamp. If a NOREV value is replaced after that, the
// read retries and returns the new one.
func TestReadOfSupersededNoRevValue(t *testing.T) {
	c := &overtakenClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		write := func(value string) {
			o := &op.Set{Key: []byte("k"), Value: []byte(value), NoRev: true, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 << 20}}
			if _, err := r.Write(t.Context(), fsm.RequestBatch{o}); err != nil {
				t.Fatal(err)
			}
		}
		write("1")
		expired := &op.Set{Key: []byte("expired"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1}}
		if _, err := r.Write(t.Context(), fsm.RequestBatch{expired}); err != nil {
			t.Fatal(err)
		}
		c.last.Add(uint64(op.Timestamp(0).Add(2)))
		overtake := func() { write("2") }
		c.then.Store(&overtake)
		results, err := r.Read(t.Context(), mvcc.Latest, getsOf("k", "expired"))
		if err != nil || results[0].Status != op.OK || string(results[0].Value) != "2" {
			t.Errorf("%+v, %v", results, err)
		}
	})
}

// askedOp runs a function during the ownership check of its key.
type askedOp struct {
	*op.Get
	then func()
}

func (o *askedOp) Target() op.Name {
	if then := o.then; then != nil {
		o.then = nil
		then()
	}
	return o.Get.Target()
}

// A merge happens after a read has taken its storage snapshot, in which the local replica of the
// neighbour was lagging. The read must not return that stale data.
func TestReadAcrossAMerge(t *testing.T) {
	onReplicaOf(t, func(cfg *Config) { cfg.Timestamps, cfg.Node = &counterClock{}, "n" }, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		border := op.Position{Slot: op.Slots / 2}
		left, right := keyWhere(func(slot uint16) bool { return slot < border.Slot }), keyWhere(func(slot uint16) bool { return slot >= border.Slot })
		order := func(o op.Op) {
			t.Helper()
			if res, err := r.Write(t.Context(), fsm.RequestBatch{o}); err != nil || !res[0].Done {
				t.Fatalf("%T: %+v, %v", o, res, err)
			}
		}
		if _, err := r.Write(t.Context(), setTo(right, "old")); err != nil {
			t.Fatal(err)
		}
		order(&op.Split{Child: 2, At: border, Epoch: r.machine.State().Epoch})
		neighbour, err := fsm.Open(r.cfg.Store, 2)
		if err != nil {
			t.Fatal(err)
		}
		apply := func(o op.Op) {
			at, _ := r.cfg.Timestamps.Next(t.Context(), 1)
			entry := fsm.AppendRequestIDs(fsm.AppendBatch(fsm.AppendHeader(nil, op.V1, 9, at, 0, 1), fsm.RequestBatch{o}), nil)
			if _, err := neighbour.Apply([]fsm.LogEntry{{Index: neighbour.Applied() + 1, Term: 9, Data: entry}}); err != nil {
				t.Fatal(err)
			}
		}
		merge := func() {
			epoch := r.machine.State().Epoch
			apply(&op.Set{Key: []byte(right), Value: []byte("new")}) // other replicas applied this long ago
			apply(&op.Freeze{By: 1, Left: epoch, From: border, Epoch: neighbour.State().Epoch})
			order(&op.Merge{Right: 2, Epoch: epoch, Members: [][]byte{[]byte("n")}})
		}
		ops := []op.Op{&askedOp{&op.Get{Key: []byte(left)}, merge}, &op.Get{Key: []byte(right)}}
		results, _, err := r.reader.readStore(t.Context(), mvcc.Latest, ops, r.machine.Restores())
		if err == nil && results[1].Status == op.OK && string(results[1].Value) != "new" {
			t.Errorf("it reads %q", results[1].Value)
		}
		if results, err = r.Read(t.Context(), mvcc.Latest, ops[1:]); err != nil || string(results[0].Value) != "new" {
			t.Errorf("a read behind the merge: %+v, %v", results, err)
		}
	})
}

// The remaining reads of a batch are skipped once the caller has gone.
func TestReadsStopOnCancel(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		ctx, giveUp := context.WithCancel(t.Context())
		ran := false
		get := &op.Get{Key: []byte("a")}
		ops := []op.Op{&askedOp{get, giveUp}, &askedOp{get, func() { ran = true }}}
		if _, _, err := r.reader.readStore(ctx, mvcc.Latest, ops, r.machine.Restores()); !errors.Is(err, context.Canceled) || ran {
			t.Errorf("it ends with %v, and went on: %t", err, ran)
		}
	})
}

// keyWhere returns a key whose slot satisfies fits.
func keyWhere(fits func(slot uint16) bool) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); fits(op.Slot([]byte(key))) {
			return key
		}
	}
}

// The reads beyond readBytesMax get op.Again, and keep their places among the results.
func TestLargeResultsAreCutOff(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.mustWrite(t, setTo("large", strings.Repeat("x", readBytesMax/8))[0])
		large := slices.Repeat(getsOf("large"), 8)
		at := w.now()
		results, _, err := w.reader.readStore(t.Context(), at, append(large, getsOf("a")...), w.machine.Restores())
		if err != nil || len(results) != 9 || !results[7].Found || results[8].Status != op.Again {
			t.Errorf("Read: %d results, %v", len(results), err)
		}
		results, err = w.ReadEach(t.Context(), Confirmer{}, []SnapshotRead{{at, large}, {at, getsOf("a", "a")}})
		if err != nil || len(results) != 10 || !results[7].Found || results[9].Status != op.Again {
			t.Errorf("ReadEach: %d results, %v", len(results), err)
		}
	})
}

// The first read of a key that is not cached learns of its expiry time only from the store.
func TestExpiryOfAKeyThatIsNotCached(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.mustWrite(t, &op.Set{Key: []byte("k"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1000}})
		read := func() []op.Result {
			t.Helper()
			w.restore() // It empties the cache.
			w.reader.uncachedExpire.Store(false)
			results, err := w.Read(t.Context(), mvcc.Latest, []op.Op{&op.GetRaw{Key: []byte("k")}, &op.GetRaw{Key: []byte("missing")}})
			if err != nil {
				t.Fatal(err)
			}
			return results
		}
		before := w.now()
		if results := read(); !results[0].Found || results[0].ReadAt <= before || results[1].ReadAt != 0 {
			t.Errorf("a live key: %+v", results)
		}
		w.oracle.last.Add(uint64(op.Timestamp(0).Add(1001)))
		if results := read(); results[0].Found {
			t.Errorf("an expired key: %+v", results)
		}
	})
}

// A scan cannot list the keys that it takes to be live, so it runs at a timestamp if it meets an expiry.
func TestScanOmitsExpiredKeys(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		w.mustWrite(t, &op.Set{Key: []byte("k"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1000}})
		for _, want := range []int{2, 1} {
			results, err := w.Read(t.Context(), mvcc.Latest, []op.Op{scanByName()})
			if err != nil || len(results[0].Items) != want {
				t.Errorf("%+v, %v; want %d keys", results, err, want)
			}
			w.oracle.last.Add(uint64(op.Timestamp(0).Add(1001)))
		}
	})
}

// A hold that has ended since the snapshot shows the time that was left then.
func TestRemainingTimeAtASnapshot(t *testing.T) {
	withRig(t, func(t *testing.T, w *rig) {
		lock := withTTL(exclusive("o"), 10_000)
		w.mustWrite(t, lock)
		w.oracle.last.Add(uint64(op.Timestamp(0).Add(4000)))
		at := w.now()
		w.mustWrite(t, &op.LockRelease{Name: lock.Name, Owner: lock.Owner})
		results, err := w.Read(t.Context(), at, []op.Op{&op.LockInfo{Name: lock.Name}})
		if err != nil || results[0].Lock == nil || results[0].Lock.Holds[0].TTLMilli != 6000 {
			t.Errorf("%+v, %v", results[0].Lock, err)
		}
	})
}
