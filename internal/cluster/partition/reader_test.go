package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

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
