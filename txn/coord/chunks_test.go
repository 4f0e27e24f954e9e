package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// longKeys returns writes of n keys of the largest size. They reach the limits of a log entry and
// of a record with few operations.
func longKeys(n int, value string) (ops []op.Op) {
	for i := range n {
		ops = append(ops, set(fmt.Sprintf("%08192d", i), value))
	}
	return ops
}

// scriptedLarge runs a script on 4 partitions with the smallest memtable that a server accepts.
// Other tests use a smaller one, in which a full log entry does not fit.
func scriptedLarge(t *testing.T, script func(w *world)) {
	cfg := clustertest.Config(disktest.Dir(t), 4)
	cfg.Store.MemTableBytes, cfg.Log.SegmentBytes = 32<<20, 32<<20
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		w := newWorld(t, n)
		defer w.other.Close()
		defer w.c.Close()
		script(w)
		w.hooks.set(nil, nil)
		clustertest.AwaitIdle(t, n)
	})
}

func (w *world) wantKeys(n int) {
	w.t.Helper()
	if got := w.must(&op.Count{Space: op.SpaceKey})[0].Int; got != int64(n) {
		w.t.Errorf("%d keys exist, want %d", got, n)
	}
}

func TestTwentyThousandKeys(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	scriptedLarge(t, func(w *world) {
		ops := make([]op.Op, 20_000)
		for i := range ops {
			ops[i] = set(fmt.Sprint("{one partition}", i), "v")
		}
		w.paths()["atomic"](ops...)
		w.wantKeys(len(ops))
	})
}

// The limit is the same whether the keys are in one partition or in several, on every path.
func TestLimitIgnoresLayout(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		o := options()
		o.NamesMax = 8
		c := coord.New(w.hooks, o)
		defer c.Close()
		for _, tag := range []string{"{one}", ""} {
			var ops []op.Op
			for i := range o.NamesMax + 1 {
				ops = append(ops, set(fmt.Sprint(tag, i), "v"))
			}
			if _, _, err := c.Atomic(context.Background(), ops, nil); !errors.Is(err, router.ErrTooLarge) {
				w.t.Errorf("one key too many with tag %q: %v", tag, err)
			}
			if _, _, err := c.Atomic(context.Background(), ops[1:], nil); err != nil {
				w.t.Errorf("at the limit with tag %q: %v", tag, err)
			}
		}
		w.wantKeys(2 * o.NamesMax)
	})
}

// Without a list of names in the record, readers and the search for abandoned transactions still
// find every intent. A split during the prewrite does not fail the transaction.
func TestUnlistedIntentsAreResolved(t *testing.T) {
	scriptedLarge(t, func(w *world) {
		prewrites := 0
		w.hooks.set(func(step string, ops []op.Op) error {
			if step == "prewrite" {
				if prewrites++; prewrites == 3 {
					return router.ErrParted
				}
			}
			if o, ok := ops[0].(*op.Prewrite); ok && o.AtPrimary && !op.Unlisted(o.Names) {
				w.t.Errorf("the record lists %d names", len(o.Names))
			}
			if step == "resolve" || step == "forget" {
				return errDead
			}
			return nil
		}, nil)
		ops := longKeys(48, "1")
		if _, err := transact(w.c, ops...); err != nil {
			w.t.Fatal(err)
		}
		w.want(w.values(string(ops[20].Target().Key)), "1")
		time.Sleep(40 * time.Second) // the coordinator gives up, and the other one deletes the record
		w.wantKeys(len(ops))
	})
}

// Zero bytes double the size of a stored key, and replacing a NOREV value deletes its chunks.
func TestLargestValueUnderLongestKey(t *testing.T) {
	longtest.SkipIfShort(t)
	scriptedLarge(t, func(w *world) {
		key := make([]byte, 8<<10)
		put := &op.Set{Key: key, Value: make([]byte, 4<<20), NoRev: true, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1e6}}
		for _, o := range []op.Op{put, put, &op.Expire{Key: key}} {
			if out := w.must(o)[0]; !out.Done {
				w.t.Fatalf("%T has status %d", o, out.Status)
			}
		}
		w.commit(put, set(w.keys[0], "1"), set(w.keys[1], "1"))
		if got := w.must(&op.Get{Key: key})[0]; got.Rev != 3 || len(got.Value) != len(put.Value) {
			w.t.Errorf("revision %d with %d bytes", got.Rev, len(got.Value))
		}
	})
}

// The values that a transaction reads do not count against its memory limit.
func TestReadValuesAreEvicted(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		o := options()
		o.WorkingBytesMax = 64 << 10
		c := coord.New(w.hooks, o)
		defer c.Close()
		value := strings.Repeat("x", 40<<10)
		w.must(set("a", value), set("b", value), set("c", value))
		out, err := transact(c, del("a"), del("b"), get("c"))
		if err != nil || text(out[2]) != value {
			w.t.Fatalf("%d bytes, %v", len(out[2].Value), err)
		}
		w.wantKeys(1)
	})
}

// The keyspace events of many changes must not make the write of the largest value too large.
func TestManyChangesOfTheLargestValue(t *testing.T) {
	scriptedLarge(t, func(w *world) {
		const size, changes = 4 << 20, 10_000
		ops := make([]op.Op, changes)
		for i := range ops {
			ops[i] = &op.SetRange{Key: []byte("k"), Offset: uint64(size - 1 - i), Value: []byte("x"), MaxBytes: size}
		}
		if _, err := transact(w.c, ops...); err != nil {
			w.t.Fatal(err)
		}
		if got := text(w.must(get("k"))[0]); len(got) != size || strings.Count(got, "x") != changes {
			w.t.Errorf("the value has %d bytes and %d changes", len(got), strings.Count(got, "x"))
		}
	})
}
