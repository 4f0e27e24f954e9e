package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// The time for which a writer waits covers all the locks that it meets.
func TestWriterWaitsOnceForSeveralLocks(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 1, 1, op.Newest)
		defer c.Close()
		r, keys := c.Nodes[0].Router(), [][]byte{[]byte("a"), []byte("b")}
		for i, key := range keys {
			r.Do(t.Context(), []op.Op{&op.PessimisticLock{Txn: 10 + op.TxnID(i), Names: []op.Name{op.Key(key)}, TTLMilli: 60_000}})
		}
		began := time.Now()
		for _, out := range r.Do(t.Context(), []op.Op{&op.Set{Key: keys[0]}, &op.Set{Key: keys[1]}}) {
			if !out.Succeeded() {
				t.Errorf("%+v", out)
			}
		}
		if took := time.Since(began).Round(time.Second / 2); took != time.Second {
			t.Errorf("the writes took %v", took)
		}
	})
}

// The refusal of a write does not mean that the log entry was full.
func TestPipelineStaysTogetherBehindALock(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 1, 1, op.Newest)
		defer c.Close()
		r := c.Nodes[0].Router()
		var ops []op.Op
		for i := range byte(200) {
			ops = append(ops, &op.Set{Key: []byte{'k', i}})
		}
		r.Do(t.Context(), []op.Op{&op.PessimisticLock{Txn: 1, Names: []op.Name{ops[1].Target()}, TTLMilli: 60_000}})
		_, _, before := r.Replica(1).Stats()
		last := r.Do(t.Context(), ops)[len(ops)-1]
		if _, _, after := r.Replica(1).Stats(); !last.Succeeded() || after-before > 10 {
			t.Errorf("%+v after %d log entries", last, after-before)
		}
	})
}

// The grace is longer than the request timeout, which must not end the write. By default, a writer waits for none of it.
func TestWriterWaitsForTheGraceOfATransaction(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 1, 1, op.Newest)
		defer c.Close()
		r := c.Nodes[0].Router()
		var patient router.Writer
		patient.SetGrace(true)
		for writer, want := range map[*router.Writer]time.Duration{&patient: 19 * time.Second, {}: time.Second} {
			write := &op.Set{Key: []byte(want.String())}
			r.Do(t.Context(), []op.Op{&op.PessimisticLock{Txn: clustertest.Now(t, c.Nodes[0]), Names: []op.Name{write.Target()}, TTLMilli: 60_000, GraceMilli: 18_000}})
			began := time.Now()
			out := r.Do(router.WithWriter(t.Context(), writer), []op.Op{write})[0]
			if took := time.Since(began).Round(time.Second); !out.Succeeded() || took != want {
				t.Errorf("%+v after %v, want %v", out, took, want)
			}
		}
	})
}

func TestWriteRepeatsItsCheckAfterItsTurn(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 1, 1, op.Newest)
		defer c.Close()
		r, write := c.Nodes[0].Router(), &op.Set{Key: []byte("k")}
		r.Do(t.Context(), []op.Op{&op.PessimisticLock{Txn: 1, Names: []op.Name{write.Target()}, TTLMilli: 60_000}})
		client, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		ctx := router.WithRecheck(t.Context(), client.Err)
		if out := r.Do(ctx, []op.Op{write})[0]; out.Err != context.DeadlineExceeded {
			t.Errorf("the write returned %+v", out)
		}
		if out := r.Do(ctx, []op.Op{&op.Get{Key: write.Key}})[0]; out.Err != nil || out.Found {
			t.Errorf("the read returned %+v", out)
		}
	})
}
