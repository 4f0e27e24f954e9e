package router_test

import (
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// A split between the keys of a run must not let the later write pass the blocked one.
func TestSplitEndsARun(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		c.Do(0, &op.Prepare{Ops: []op.Op{clustertest.Set("a", "0")}, Txn: clustertest.Now(t, n), Primary: op.Key([]byte("p"))})
		done := make(chan []op.Outcome, 1)
		go func() {
			done <- n.Router().DoFirstRun(t.Context(), []op.Op{clustertest.Set("a", "1"), clustertest.Set("b", "1"), clustertest.Set("a", "2")}, nil)
		}()
		time.Sleep(time.Millisecond)
		c.Split(0, 1, clustertest.Position("a"))
		if len(done) > 0 || n.Router().Partition(op.Key([]byte("a"))) == n.Router().Partition(op.Key([]byte("b"))) {
			t.Fatal("the split did not separate the keys while the run was blocked")
		}
		if out := <-done; len(out) != 1 || !out[0].Done {
			t.Errorf("the run returned %+v, want the outcome of its first write", out)
		}
		if got := c.Do(0, clustertest.Get("a"), clustertest.Get("b")); string(got[0].Value) != "1" || got[1].Found {
			t.Errorf("a is %q and b is %q", got[0].Value, got[1].Value)
		}
	})
}

// Two intents of a finished transaction that one round has met are no sign that it is running.
func TestEachIntentGetsASecondLook(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		now := clustertest.Now(t, c.Nodes[0])
		var resolver router.IntentResolver
		for i, key := range []string{"a", "b", "a"} {
			intent := &op.Intent{Name: op.Key([]byte(key)), Txn: now, Primary: op.Key([]byte("p")), Prewritten: now}
			if pending, err := resolver.Resolve(t.Context(), c.Nodes[0].Router(), intent); err != nil || pending != (i == 2) {
				t.Errorf("look %d, at %s: pending is %v, %v", i, key, pending, err)
			}
		}
	})
}
