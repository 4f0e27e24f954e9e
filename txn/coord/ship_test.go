package coord_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// A command can turn the failure of its transaction into an element of a successful reply.
func TestReplyOfAFailedShippedJobIsDropped(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		ctx, leader := context.Background(), w.leader("k")
		w.c.Do(0, set("large", string(make([]byte, 1<<15))))
		reads := make([]op.Op, coord.DefaultOptions().WorkingBytesMax>>15+1)
		for i := range reads {
			reads[i] = get("large")
		}
		var shipped atomic.Bool
		run := func(tx coord.Doer) error {
			_, err := w.add(tx, "k")
			tx.Do(ctx, reads)
			return err
		}
		w.coords[leader].Serve(func(context.Context, []byte) func(coord.Doer) ([]byte, error) {
			shipped.Store(true)
			return func(tx coord.Doer) ([]byte, error) { return []byte("OK"), run(tx) }
		})
		job := &coord.Job{Keys: [][]byte{[]byte("k")}, Run: run, Encode: func() []byte { return []byte("job") }}
		if out, err := w.coords[(leader+1)%3].Run(ctx, job); err == nil || !shipped.Load() {
			t.Errorf("got the reply %q and the error %v; shipped: %v", out.Reply, err, shipped.Load())
		}
		if w.c.Do(0, get("k"))[0].Found {
			t.Error("the failed job has written its key")
		}
	})
}

func TestOversizedReadOfALostVersionIsNoConflict(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		ctx, write := context.Background(), &op.Set{Key: []byte("k"), Value: []byte("v"), NoRev: true}
		w.c.Do(0, write)
		at, err := w.c.Nodes[0].Router().Now(ctx, 1)
		if err != nil {
			t.Fatal(err)
		}
		w.c.Do(0, write)
		if out := w.coords[0].RunOversized(ctx, at, get("k")); out.Err != nil || out.Status != op.Collected {
			t.Errorf("got the status %d and the error %v, want Collected", out.Status, out.Err)
		}
	})
}

// The sender runs a job itself unless the leader has a reply, and reports a failed watch without one. Shipped steps
// each have a reply.
func TestOutcomesOfShippedJobs(t *testing.T) {
	withCrowd(t, 1, func(w *crowd) {
		leader := w.leader("k")
		w.coords[leader].Serve(func(_ context.Context, command []byte) func(coord.Doer) ([]byte, error) {
			if string(command) == "unknown" {
				return nil
			}
			return func(tx coord.Doer) ([]byte, error) {
				reply, err := w.add(tx, "k")
				return map[bool][]byte{true: reply}[string(command) == "watched"], err
			}
		})
		for command, watches := range map[string][]op.ReadVersion{"unknown": nil, "no reply": nil, "watched": {{Name: op.Key([]byte("k")), TS: 1}}} {
			ran := false
			out, err := w.coords[(leader+1)%3].Run(w.t.Context(), &coord.Job{Keys: byteKeys("k"), Watches: watches,
				Encode: func() []byte { return []byte(command) },
				Run: func(tx coord.Doer) error {
					ran = true
					return add(tx, "k")
				}})
			if err != nil || out.Done != (watches == nil) || ran != out.Done || len(out.Reply) > 0 {
				w.t.Errorf("%s: %+v, %v; it ran on the sender: %v", command, out, err, ran)
			}
		}
		w.expect("k", 2)

		step := coord.Step{Keys: byteKeys("k"), Encode: func() []byte { return []byte("watched") },
			Run: func(coord.Doer) ([]byte, error) { return nil, errFailed }}
		replies, err := w.coords[(leader+1)%3].RunSteps(w.t.Context(), new(coord.Pipeline), []coord.Step{step, step}, false)
		if got := fmt.Sprintf("%s", replies); got != "[3 4]" || err != nil {
			w.t.Errorf("shipped steps return %s, %v", got, err)
		}
	})
}
