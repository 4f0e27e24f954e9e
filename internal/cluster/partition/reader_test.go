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

// A read that has begun before the state is replaced by another leader's is refused: the store may
// be half of each.
func TestReadAcrossARestore(t *testing.T) {
	c := &counterClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), setTo("a", "1")); err != nil {
			t.Fatal(err)
		}
		at, _ := c.Next(t.Context(), 2)
		r.maxRead.admit(at + 1) // holds the read until it ends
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
		r.maxRead.end()
		if err := <-read; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the read ends with %v", err)
		}
	})
}

// The same, with a replica that is removed meanwhile.
func TestReadAcrossARemoval(t *testing.T) {
	c := &counterClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		at, _ := c.Next(t.Context(), 2)
		r.maxRead.admit(at + 1) // holds the read until it ends
		read := make(chan error)
		go func() {
			_, err := r.Read(context.Background(), at, []op.Op{&op.Get{Key: []byte("a")}})
			read <- err
		}()
		synctest.Wait()
		r.machine.Leave()
		r.maxRead.end()
		if err := <-read; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the read ends with %v", err)
		}
	})
}

// overtakenClock has something happen once, right after it has given out a timestamp.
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

// A value that is not kept is replaced after the read of it, which needs a timestamp because it
// expires, got one: it reads the new one.
func TestReadOfWhatIsNotKept(t *testing.T) {
	c := &overtakenClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		write := func(value string) {
			o := &op.Set{Key: []byte("k"), Value: []byte(value), NoRev: true, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 << 20}}
			if _, err := r.Write(t.Context(), fsm.Unit{o}); err != nil {
				t.Fatal(err)
			}
		}
		write("1")
		overtake := func() { write("2") }
		c.then.Store(&overtake)
		results, err := r.Read(t.Context(), mvcc.Latest, []op.Op{&op.Get{Key: []byte("k")}})
		if err != nil || results[0].Status != op.OK || string(results[0].Value) != "2" {
			t.Errorf("%+v, %v", results, err)
		}
	})
}

// askedOp has something happen when it is looked up whether its name is the partition's.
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

// A partition takes its neighbour over after a read has its view of the store, in which this node's
// replica of the neighbour was behind. The read must not find there what has come with the
// neighbour.
func TestReadAcrossAMerge(t *testing.T) {
	onReplicaOf(t, func(cfg *Config) { cfg.Stamper, cfg.Node = &counterClock{}, "n" }, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		border := op.Position{Slot: op.Slots / 2}
		left, right := keyWhere(func(slot uint16) bool { return slot < border.Slot }), keyWhere(func(slot uint16) bool { return slot >= border.Slot })
		order := func(o op.Op) {
			t.Helper()
			if res, err := r.Write(t.Context(), fsm.Unit{o}); err != nil || !res[0].Done {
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
			at, _ := r.cfg.Stamper.Next(t.Context(), 1)
			entry := fsm.AppendNumbers(fsm.AppendUnit(fsm.AppendHeader(nil, 9, at, 1), fsm.Unit{o}), nil)
			if _, err := neighbour.Apply([]fsm.LogEntry{{Index: neighbour.Applied() + 1, Term: 9, Data: entry}}); err != nil {
				t.Fatal(err)
			}
		}
		merge := func() {
			epoch := r.machine.State().Epoch
			apply(&op.Set{Key: []byte(right), Value: []byte("new")}) // others have applied it long since
			apply(&op.Freeze{By: 1, Left: epoch, From: border, Epoch: neighbour.State().Epoch})
			order(&op.Merge{Right: 2, Epoch: epoch, Members: [][]byte{[]byte("n")}})
		}
		ops := []op.Op{&askedOp{&op.Get{Key: []byte(left)}, merge}, &op.Get{Key: []byte(right)}}
		results, err := r.reader.readStore(t.Context(), mvcc.Latest, ops, r.machine.Restores(), r.term.Load())
		if err == nil && results[1].Status == op.OK && string(results[1].Value) != "new" {
			t.Errorf("it reads %q", results[1].Value)
		}
		if results, err = r.Read(t.Context(), mvcc.Latest, ops[1:]); err != nil || string(results[0].Value) != "new" {
			t.Errorf("a read behind the merge: %+v, %v", results, err)
		}
	})
}

// Of many reads, each of which may look at a whole range, no more are run once nobody waits for
// them.
func TestReadsEndWithWhoWaits(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		ctx, giveUp := context.WithCancel(t.Context())
		ran := false
		get := &op.Get{Key: []byte("a")}
		ops := []op.Op{&askedOp{get, giveUp}, &askedOp{get, func() { ran = true }}}
		if _, err := r.reader.readStore(ctx, mvcc.Latest, ops, r.machine.Restores(), r.term.Load()); !errors.Is(err, context.Canceled) || ran {
			t.Errorf("it ends with %v, and went on: %t", err, ran)
		}
	})
}

// keyWhere is a key in a slot that fits.
func keyWhere(fits func(slot uint16) bool) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); fits(op.Slot([]byte(key))) {
			return key
		}
	}
}
