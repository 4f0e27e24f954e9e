package router_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Operations on one key within a call take effect in order, whatever other keys lie between them.
func TestOrderWithinOneCall(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		var ops []op.Op
		for i := range 900 {
			for k := range 7 {
				key := fmt.Sprint("k", k)
				ops = append(ops, clustertest.Set(key, fmt.Sprint(i)), clustertest.Get(key), &op.AppendTo{Key: []byte(key), Value: []byte("x"), MaxBytes: 100}, clustertest.Get(key))
			}
		}
		out := clustertest.Do(t, n, ops...)
		for i := 0; i < len(out); i += 4 {
			want := fmt.Sprint(i / 28)
			if a, b := string(out[i+1].Value), string(out[i+3].Value); a != want || b != want+"x" {
				t.Fatalf("operation %d reads %q and then %q, want %q", i, a, b, want)
			}
		}
	})
}

// A read-only call sees the writes of an earlier call.
func TestReadsFollowWrites(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		for i := range 200 {
			key, value := fmt.Sprint("k", i%9), fmt.Sprint(i)
			clustertest.Do(t, n, clustertest.Set(key, value))
			if got := clustertest.Do(t, n, clustertest.Get(key))[0]; string(got.Value) != value {
				t.Fatalf("%q after %q", got.Value, value)
			}
		}
	})
}

// A full queue rejects a whole batch and applies none of it.
func TestQueueFull(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 1)
		cfg.Partition.QueueOps = 8
		cfg.Log.Sync = func(*os.File) error { // All clients arrive during the first sync.
			time.Sleep(time.Millisecond)
			return nil
		}
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		type end struct {
			key string
			err error
		}
		ends := make(chan end)
		for i := range 200 {
			go func() {
				key := fmt.Sprint("k", i)
				out := n.Router().Do(context.Background(), []op.Op{clustertest.Set(key, "1"), clustertest.Set(key, "2"), clustertest.Set(key, "3")})
				ends <- end{key, errors.Join(out[0].Err, out[1].Err, out[2].Err)}
			}()
		}
		full := 0
		for range 200 {
			e := <-ends
			got := clustertest.Do(t, n, clustertest.Get(e.key))[0]
			switch {
			case e.err == nil && string(got.Value) != "3":
				t.Errorf("%s was acknowledged and is %q", e.key, got.Value)
			case e.err != nil && !errors.Is(e.err, router.ErrTryAgain):
				t.Errorf("%s: %v", e.key, e.err)
			case e.err != nil && got.Found:
				t.Errorf("%s was refused and is %q", e.key, got.Value)
			case e.err != nil:
				full++
			}
		}
		if full == 0 {
			t.Error("the queue was never full: nothing was tested")
		}
	})
}

func TestTooLarge(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 4)
		cfg.Store.MemTableBytes = 0 // The store's default, which fits the largest value.
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		out := n.Router().Do(t.Context(), []op.Op{&op.Set{Key: []byte("big"), Value: make([]byte, 5<<20)}, clustertest.Set("{small}", "1")})
		if !errors.Is(out[0].Err, router.ErrTooLarge) {
			t.Errorf("a value of 5 MiB ends with %v", out[0].Err)
		}
		if clustertest.Do(t, n, clustertest.Get("big"))[0].Found {
			t.Error("it was refused and is there")
		}
		clustertest.Do(t, n, &op.Set{Key: []byte("big"), Value: make([]byte, 4<<20)})
	})
}

// A caller that cancels before or during a write gets an accurate outcome.
func TestCancelledCalls(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for i := range 50 {
			key := fmt.Sprint("k", i)
			err := n.Router().Do(ctx, []op.Op{clustertest.Set(key, "1")})[0].Err
			if err == nil || errors.Is(err, router.ErrUncertain) {
				continue
			}
			if clustertest.Do(t, n, clustertest.Get(key))[0].Found {
				t.Fatalf("done, and answered with %v", err)
			}
		}
	})
}
