package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/ship"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/coord"
)

// runOn runs operations as a Job that declares the first one's key, and reports whether it prewrote.
func (w *world) runOn(o coord.Options, ops ...op.Op) (prewritten bool) {
	w.t.Helper()
	c := coord.New(w.hooks, o)
	defer c.Close()
	w.hooks.once("prewrite", func() error {
		prewritten = true
		return nil
	})
	defer w.hooks.set(nil, nil)
	_, err := c.Run(context.Background(), &coord.Job{Keys: [][]byte{ops[0].Target().Key}, Run: func(tx coord.Doer) error {
		return tx.Do(context.Background(), ops)[len(ops)-1].Err
	}})
	if err != nil {
		w.t.Fatal(err)
	}
	return prewritten
}

// A transaction on keys of one partition needs no intents at the leader, and writes the same
// versions there as on a snapshot.
func TestJobInOnePartition(t *testing.T) {
	scripted(t, func(w *world) {
		for k, shipper := range []*ship.Shipper{w.n.Shipper(), nil} {
			at := func(i int) string { return fmt.Sprintf("{%s}%d", w.keys[k], i) }
			bytes := func(i int) []byte { return []byte(at(i)) }
			w.must(set(at(1), "1"), set(at(2), "2"), set(at(3), "3"), set(at(4), "4"))
			o := options()
			o.Shipper = shipper
			prewritten := w.runOn(o, get(at(1)), set(at(1), "x"), set(at(1), "y"), &op.Delete{Key: bytes(2)},
				&op.Expire{Key: bytes(3), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 60_000}}, &op.Incr{Key: bytes(4), Delta: 5},
				&op.Set{Key: bytes(5), Value: []byte("5"), NoRev: true, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 60_000}})
			if prewritten != (shipper == nil) {
				w.t.Errorf("at the leader: %v, prewritten: %v", shipper != nil, prewritten)
			}
			w.want(w.values(at(1), at(2), at(3), at(4), at(5)), "y", "-", "3", "9", "5")
			for i, rev := range map[int]uint64{1: 2, 3: 1, 4: 2, 5: 1} {
				out := w.must(get(at(i)))[0]
				if out.Rev != rev || (out.ExpireAt > 0) != (i == 3 || i == 5) {
					w.t.Errorf("key %d has revision %d and runs out at %d", i, out.Rev, out.ExpireAt)
				}
			}
		}
	})
}

// No read waits for a read intent, so the leader must not repeat its read until the intent is gone.
func TestJobMeetsAReadIntent(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"))
		o := options()
		o.Shipper = w.n.Shipper()
		counted := &hookedRouter{Router: w.n.Router()}
		c, requests := coord.New(counted, o), 0
		defer c.Close()
		counted.set(func(string, []op.Op) error {
			if requests++; requests > 10 {
				return errors.New("the job has made ten requests")
			}
			return nil
		}, nil)
		w.hooks.once("commit", func() error {
			_, err := c.Run(context.Background(), &coord.Job{Keys: [][]byte{[]byte(a)}, Run: func(tx coord.Doer) error {
				return tx.Do(context.Background(), []op.Op{get(a)})[0].Err
			}})
			return err
		})
		if _, err := w.atomic(set(b, "1"), get(a)); err != nil || requests == 0 {
			w.t.Errorf("%v after %d requests", err, requests)
		}
	})
}

// A transaction in one partition has no effect if a key that it has read has changed.
func TestChangedReadInOnePartition(t *testing.T) {
	scripted(t, func(w *world) {
		read, written := "{k}read", "{k}written"
		w.must(set(read, "1"))
		_, err := w.c.Transact(context.Background(), nil, func(tx coord.Doer) error {
			tx.Do(context.Background(), []op.Op{get(read), set(written, "lost")})
			w.must(set(read, "other"))
			return nil
		})
		if !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("what it read has changed, and it ends with %v", err)
		}
		w.want(w.values(read, written), "other", "-")
	})
}

// A transaction whose reads do not fit in one entry falls back to two-phase commit.
func TestManyReadsAndOneWrite(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		o := options()
		o.BytesMax = 8 << 10
		o.Shipper = w.n.Shipper()
		ops := []op.Op{set(w.keys[0], "1")}
		for i := range 20 {
			ops = append(ops, get(fmt.Sprintf("{%s}%01000d", w.keys[0], i)))
		}
		if !w.runOn(o, ops...) {
			w.t.Error("the transaction has committed without a prewrite")
		}
		w.want(w.values(w.keys[0]), "1")
	})
}

// No increment is lost when many transactions add to counters, in one partition and over two.
func TestConcurrentIncrements(t *testing.T) {
	scripted(t, func(w *world) {
		o := coord.DefaultOptions()
		c := coord.New(w.n.Router(), o)
		defer c.Close()
		const clients, times = 4, 10
		one, two := w.keys[0], w.keys[1]
		var all sync.WaitGroup
		for range clients {
			all.Go(func() {
				for i := 0; i < times; {
					_, err := c.Transact(context.Background(), nil, func(tx coord.Doer) error {
						return add(tx, one, two)
					})
					if err == nil {
						_, err = c.Transact(context.Background(), nil, func(tx coord.Doer) error { return add(tx, one) })
					}
					if err != nil {
						w.t.Error(err)
						return
					}
					i++
				}
			})
		}
		all.Wait()
		w.want(w.values(one, two), strconv.Itoa(2*clients*times), strconv.Itoa(clients*times))
	})
}

// add reads counters and then writes them, as a script does.
func add(tx coord.Doer, keys ...string) error {
	for _, k := range keys {
		out := tx.Do(context.Background(), []op.Op{get(k)})[0]
		if out.Err != nil {
			return out.Err
		}
		n, _ := strconv.Atoi(string(out.Value))
		if out = tx.Do(context.Background(), []op.Op{set(k, strconv.Itoa(n+1))})[0]; out.Err != nil {
			return out.Err
		}
	}
	return nil
}

// A hash keeps its type, expiry and revisions, in one partition and in two.
func TestTransactOnHashes(t *testing.T) {
	scripted(t, func(w *world) {
		hset := func(key, field, value string) op.Op {
			return &op.HashSet{Key: []byte(key), Fields: []op.Field{{Name: []byte(field), Value: []byte(value)}}, MaxBytes: 1 << 20}
		}
		near, far := fmt.Sprintf("{%s}h", w.keys[0]), w.keys[1]
		for _, keys := range [][]string{{near}, {near, far}} {
			var ops []op.Op
			for _, key := range keys {
				w.must(&op.Delete{Key: []byte(key)}, hset(key, "a", "1"), &op.Expire{Key: []byte(key), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 600_000}})
				ops = append(ops, hset(key, "b", "2"), &op.HashDelete{Key: []byte(key), Fields: [][]byte{[]byte("a")}},
					&op.HashIncr{Key: []byte(key), Field: []byte("b"), Delta: 5, MaxBytes: 1 << 20})
			}
			if _, err := transact(w.c, ops...); err != nil {
				w.t.Fatal(err)
			}
			for _, key := range keys {
				out := w.must(&op.HashGet{Key: []byte(key), Fields: [][]byte{[]byte("a"), []byte("b")}, MaxBytes: 1 << 20}, get(key))
				if h := out[0]; h.Int != 1 || !h.Items[0].Deleted || string(h.Items[1].Value) != "7" || h.ExpireAt == 0 || out[1].Status != op.WrongType {
					w.t.Errorf("%d keys: %s is %+v, read as a string it is %+v", len(keys), key, h, out[1])
				}
			}
			if _, err := transact(w.c, &op.HashDelete{Key: []byte(keys[0]), Fields: [][]byte{[]byte("b")}}); err != nil {
				w.t.Fatal(err)
			}
			if out := w.must(&op.GetRaw{Key: []byte(keys[0])}); out[0].Found {
				w.t.Errorf("%d keys: without a field the hash is still there: %+v", len(keys), out[0])
			}
		}
	})
}

// The revision returned for a key that the transaction then deletes is never reused.
func TestRevisionOfDeletedKey(t *testing.T) {
	scripted(t, func(w *world) {
		a := w.keys[0]
		w.must(set(a, "1"), &op.Delete{Key: []byte(a)})
		out, err := transact(w.c, set(a, "2"), &op.Delete{Key: []byte(a)})
		if err != nil {
			w.t.Fatal(err)
		}
		if after := w.must(set(a, "3"))[0].Rev; after <= out[0].Rev {
			w.t.Errorf("revision %d was answered, and %d after it", out[0].Rev, after)
		}
	})
}

// The revision returned for a key that expires before the commit is never reused.
func TestRevisionOfExpiredKey(t *testing.T) {
	scripted(t, func(w *world) {
		a := w.keys[0]
		w.must(set(a, "1"), &op.Delete{Key: []byte(a)})
		var rev uint64
		_, err := w.c.Transact(context.Background(), nil, func(tx coord.Doer) error {
			short := &op.Set{Key: []byte(a), Value: []byte("2"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 5}}
			rev = tx.Do(context.Background(), []op.Op{short})[0].Rev
			time.Sleep(10 * time.Millisecond)
			return nil
		})
		if err != nil {
			w.t.Fatal(err)
		}
		if after := w.must(set(a, "3"))[0].Rev; after <= rev {
			w.t.Errorf("revision %d was answered, and %d after it", rev, after)
		}
	})
}

// A job at the leader reads the value that its predecessor has queued for the log, and must not change
// that in place. If it did and then failed, the next job would read the discarded change.
func TestJobsCopyAValueInFlight(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		c.Net.SetFaults(simnet.Faults{Latency: 5 * time.Millisecond})
		o := coord.DefaultOptions()
		o.Shipper = c.Nodes[leader].Shipper()
		tc := coord.New(c.Nodes[leader].Router(), o)
		defer tc.Close()
		const jobs = 20
		key := []byte("k")
		incr := &op.BitField{Key: key, Accesses: []op.BitAccess{{Action: op.BitIncr, Width: 32, Operand: 1}}, MaxBytes: 4}
		var all sync.WaitGroup
		for range jobs {
			all.Go(func() {
				_, err := tc.Run(t.Context(), &coord.Job{Keys: [][]byte{key}, Run: func(tx coord.Doer) error {
					out := tx.Do(t.Context(), []op.Op{incr, get("k")})[1]
					if out.Err == nil && out.Value[0] != 0 {
						t.Errorf("a job has read %q", out.Value)
					}
					return out.Err
				}})
				if err != nil {
					t.Error(err)
				}
			})
			all.Go(func() {
				_, _ = tc.Run(t.Context(), &coord.Job{Keys: [][]byte{key}, Run: func(tx coord.Doer) error {
					tx.Do(t.Context(), []op.Op{&op.SetRange{Key: key, Value: []byte("x"), MaxBytes: 4}})
					return errors.New("the job fails")
				}})
			})
			time.Sleep(100 * time.Microsecond)
		}
		all.Wait()
		if got := text(c.Do(leader, get("k"))[0]); got != string([]byte{0, 0, 0, jobs}) {
			t.Errorf("the counter is %x after %d increments", got, jobs)
		}
	})
}
