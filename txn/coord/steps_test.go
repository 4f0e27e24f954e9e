package coord_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// The leader commits five increments as steps, and its response to the sender is lost.
func TestLostResponseOfShippedSteps(t *testing.T) {
	longtest.SkipIfShort(t)
	withCrowd(t, 1, func(w *crowd) {
		for _, c := range []struct {
			key       string
			padding   int // of each reply
			committed int // steps
			err       error
		}{
			{"short", 0, 5, nil},
			{"long", 6 << 10, 2, nil},
			{"unrecorded", 20 << 10, 1, router.ErrUncertain},
		} {
			const outage = 50 * time.Millisecond
			leader := w.leader(c.key)
			sender := (leader + 1) % 3
			cut := sync.OnceFunc(func() {
				w.c.Net.Cut(clustertest.Address(leader), clustertest.Address(sender))
				time.AfterFunc(outage, w.c.Net.Heal)
			})
			run := func(tx coord.Doer) ([]byte, error) {
				cut()
				value, err := w.add(tx, c.key)
				return append(value, bytes.Repeat([]byte(" "), c.padding)...), err
			}
			w.coords[leader].Serve(func(context.Context, []byte) func(coord.Doer) ([]byte, error) { return run })
			steps := make([]coord.Step, 5)
			for i := range steps {
				steps[i] = coord.Step{Keys: [][]byte{[]byte(c.key)}, Run: run, Encode: func() []byte { return []byte("add") }}
			}

			began := time.Now()
			replies, err := w.coords[sender].RunSteps(context.Background(), &coord.Pipeline{}, steps, false)
			if time.Since(began) < outage {
				w.t.Errorf("%s: the response was not lost", c.key)
			}
			w.expect(c.key, c.committed)
			want := c.committed
			if c.err != nil {
				want = len(steps) // The sender cannot know how many have run.
			}
			if !errors.Is(err, c.err) || len(replies) != want {
				w.t.Fatalf("%s: got %d replies and the error %v, want %d and %v", c.key, len(replies), err, want, c.err)
			}
			for i, reply := range replies {
				if err == nil && string(bytes.TrimSpace(reply)) != strconv.Itoa(i+1) {
					w.t.Errorf("%s: step %d returned %.10q", c.key, i, reply)
				}
			}
		}
	})
}

// Each step reads a value of 512 KiB that it has not declared, and that the transaction keeps.
func TestStepsLimitTheValuesThatTheyKeep(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		steps := make([]coord.Step, 10)
		for i := range steps {
			large := fmt.Sprint("large", i)
			w.must(set(large, string(make([]byte, 512<<10))))
			steps[i] = coord.Step{Keys: [][]byte{[]byte(w.keys[0])}, Run: func(tx coord.Doer) ([]byte, error) {
				return []byte("OK"), tx.Do(context.Background(), []op.Op{get(large)})[0].Err
			}}
		}
		replies, err := w.c.RunSteps(context.Background(), &coord.Pipeline{}, steps, false)
		if err != nil || len(replies) != 8 {
			w.t.Errorf("got %d replies and the error %v, want the 8 that fill 4 MiB", len(replies), err)
		}
	})
}
