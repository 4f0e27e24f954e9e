package coord_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/txn/coord"
)

// watchedRouter calls a function before each write.
type watchedRouter struct {
	*router.Router
	mu     sync.Mutex
	before func(op.Op)
}

func (r *watchedRouter) watch(ops []op.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range ops {
		r.before(o)
	}
}

func (r *watchedRouter) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	r.watch(ops)
	return r.Router.Do(ctx, ops)
}

func (r *watchedRouter) Try(ctx context.Context, ops []op.Op) []op.Outcome {
	r.watch(ops)
	return r.Router.Try(ctx, ops)
}

// Other writes of the partition wait for one operation of a large transaction at most.
func TestLargeWriteCommitsInSmallParts(t *testing.T) {
	onLargeStore(t, false, func(t *testing.T, n *node.Node, _ *coord.Coordinator) {
		most, resolved := 0, 0
		r := &watchedRouter{Router: n.Router(), before: func(o op.Op) {
			switch o := o.(type) {
			case *op.Prewrite:
				most = max(most, len(o.Writes))
			case *op.Resolve:
				most, resolved = max(most, len(o.Names)), resolved+len(o.Names)
			}
		}}
		o := coord.DefaultOptions()
		o.WorkingBytesMax = 4 << 20 // less than the request
		c := coord.New(r, o)
		n.Router().OnOversized(c.RunOversized)
		large := manyFields("h", "a")
		large.Fields = append(large.Fields, manyFields("h", "b").Fields...)
		out := clustertest.Do(t, n, large)
		clustertest.AwaitIdle(t, n) // Close would interrupt the clean-up.
		c.Close()
		if out[0].Int != 11_000 || resolved < 11_000 || most > router.ResolveNamesMax {
			t.Errorf("%d fields were added and %d names resolved, up to %d in one operation", out[0].Int, resolved, most)
		}
	})
}

// copyKey copies a key in a transaction.
func copyKey(ctx context.Context, tx coord.Doer, from, to string) error {
	src := tx.Do(ctx, []op.Op{&op.Dump{Key: []byte(from)}})
	if err := firstError(src); err != nil {
		return err
	}
	return firstError(tx.Do(ctx, []op.Op{&op.Restore{Key: []byte(to), Type: src[0].Key().Type, Value: src[0].Value}}))
}

// Once the sweep may delete the staged pages, the transaction must not commit their head.
func TestStagedCopyMustCommitInTime(t *testing.T) {
	onLargeStore(t, false, func(t *testing.T, n *node.Node, _ *coord.Coordinator) {
		large := setField("h", "f", string(make([]byte, 1<<20)))
		clustertest.Do(t, n, large)
		r := &slowCopy{Router: n.Router()}
		c := coord.New(r, coord.DefaultOptions())
		defer c.Close()
		defer clustertest.AwaitIdle(t, n) // Close would interrupt the clean-up.
		attempts := 0
		_, err := c.Transact(t.Context(), nil, func(tx coord.Doer) error {
			attempts++
			src := tx.Do(t.Context(), []op.Op{&op.Dump{Key: large.Key}})[0]
			r.late = attempts == 1
			return firstError(tx.Do(t.Context(), []op.Op{&op.Restore{Key: []byte("copy"), Type: op.TypeHash, Value: src.Value}}))
		})
		got := clustertest.Do(t, n, wholeHash("copy"))[0].Value
		if err != nil || attempts != 2 || !bytes.Equal(got, flatHash(large.Fields)) {
			t.Errorf("%d attempts, error %v, a copy of %d bytes", attempts, err, len(got))
		}
	})
}

// slowCopy makes it seem that a staged copy began collection.StagedLifetimeMilli ago.
type slowCopy struct {
	*router.Router
	late bool // applies to the next timestamp
}

func (r *slowCopy) Now(ctx context.Context, n int) (op.Timestamp, error) {
	now, err := r.Router.Now(ctx, n)
	if r.late {
		r.late, now = false, now.Add(-collection.StagedLifetimeMilli)
	}
	return now, err
}

func TestStagedCopy(t *testing.T) {
	onLargeStore(t, false, func(t *testing.T, n *node.Node, _ *coord.Coordinator) {
		o := coord.DefaultOptions()
		o.WorkingBytesMax = 256 << 10 // a tenth of the hash
		c := coord.New(n.Router(), o)
		defer c.Close()
		defer clustertest.AwaitIdle(t, n) // Close would interrupt the clean-up.
		ctx, model := t.Context(), hashModel{}
		clustertest.Do(t, n, manyFields("h", "a"))
		model.apply(manyFields("h", "a"))

		// The transaction changes the source before the copy and the copy after it. Another client
		// changes the source during the first attempt.
		before, concurrent, after := setField("h", "a1", "before"), setField("h", "a2", "concurrent"), setField("copy", "a3", "after")
		attempts := 0
		_, err := c.Transact(ctx, nil, func(tx coord.Doer) error {
			err := errors.Join(firstError(tx.Do(ctx, []op.Op{before})), copyKey(ctx, tx, "h", "copy"))
			attempts++
			if attempts == 1 {
				clustertest.Do(t, n, concurrent)
			}
			return errors.Join(err, firstError(tx.Do(ctx, []op.Op{after})))
		})
		if err != nil || attempts != 2 {
			t.Fatalf("%d attempts, error %v", attempts, err)
		}
		model.apply(concurrent)
		model.apply(before)
		model["copy"] = slices.Clone(model["h"])
		model.apply(after)
		for key, fields := range model {
			if got := clustertest.Do(t, n, wholeHash(key))[0].Value; !bytes.Equal(got, flatHash(fields)) {
				t.Errorf("%s has %d bytes that differ from the model's %d", key, len(got), len(flatHash(fields)))
			}
		}
	})
}
