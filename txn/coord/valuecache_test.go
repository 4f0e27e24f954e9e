package coord_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/txn/coord"
)

var longString = strings.Repeat("x", 40<<10)

func length(key string) op.Op { return &op.StringLength{Key: []byte(key)} }

// recordValueReads lists, for each read of a value by the coordinator under test, whether it loads a long string.
func (w *world) recordValueReads() *[]bool {
	var loads []bool
	w.hooks.set(func(_ string, ops []op.Op) error {
		for _, o := range ops {
			if v, ok := o.(*op.Version); ok && v.Full {
				loads = append(loads, v.StringBytesMax == 0)
			}
		}
		return nil
	}, nil)
	return &loads
}

func TestLongStringIsReadWhenItIsUsed(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		k := w.keys[0]
		for want, calls := range map[string][][]op.Op{
			"[false]":      {{length(k)}, {&op.GetRaw{Key: []byte(k)}}, {length(k)}},
			"[true]":       {{length(k), get(k)}},
			"[false true]": {{length(k)}, {get(k)}, {&op.Expire{Key: []byte(k), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1e6}}}},
		} {
			w.must(set(k, longString))
			loads := w.recordValueReads()
			_, err := w.c.Transact(w.t.Context(), nil, func(tx coord.Doer) error {
				for _, ops := range calls {
					w.expectLongString(ops, tx.Do(w.t.Context(), ops))
				}
				return nil
			})
			if got := fmt.Sprint(*loads); err != nil || got != want || w.values(k)[0] != longString {
				w.t.Errorf("the reads load the value %s, want %s; %v", got, want, err)
			}
		}
	})
}

func (w *world) expectLongString(ops []op.Op, out []op.Outcome) {
	w.t.Helper()
	for i, o := range ops {
		size := int(out[i].Int) + len(out[i].Value)
		hasSize := o.Kind() == op.KindGet || o.Kind() == op.KindStringLength
		if out[i].Err != nil || hasSize && size != len(longString) {
			w.t.Errorf("%T returns %d bytes, %v", o, size, out[i].Err)
		}
	}
}

// A value that the first read has omitted still belongs to the snapshot.
func TestOmittedValueOutlivesItsVersion(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		k := w.keys[0]
		replace := func() { w.must(set(k, "new")) }
		for _, c := range []struct {
			write  op.Op
			change func()
		}{
			{set(k, longString), replace},
			{&op.Set{Key: []byte(k), Value: []byte(longString), NoRev: true}, replace},
			{set(k, longString), func() { w.must(&op.Delete{Key: []byte(k)}) }},
			{expiring(k, 100*time.Millisecond, []byte(longString)), func() { time.Sleep(2 * time.Second) }},
		} {
			w.must(c.write)
			tx := w.begin(w.c, coord.BeginOptions{})
			first, second := []op.Op{length(k)}, []op.Op{get(k)}
			w.expectLongString(first, tx.do(first...))
			c.change()
			w.expectLongString(second, tx.do(second...))
			tx.Rollback()
		}
	})
}

// testLongString runs in TestGuardsAtTheLeader. The job must neither leave the leader nor lose the value.
func (w *leading) testLongString() {
	w.must(set("long", longString))
	res, attempts := w.onReplica("long", func(tx coord.Doer, _ int) error {
		for _, o := range []op.Op{length("long"), &op.AppendTo{Key: []byte("long"), Value: []byte("y"), MaxBytes: 1 << 20}} {
			if out := tx.Do(w.t.Context(), []op.Op{o})[0]; out.Err != nil {
				return out.Err
			}
		}
		return nil
	})
	if got := w.values("long")[0]; attempts != 1 || got != longString+"y" {
		w.t.Errorf("after %d attempts with status %d, the value has %d bytes", attempts, res.Status, len(got))
	}
}
