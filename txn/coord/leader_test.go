package coord_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Leaders change before and after each phase of a transaction. It must be atomic on every node, and
// its result must be true.
func TestFracturedExec(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, 2)
		defer c.Close()
		everywhere(t, c)
		s := &hookedRouter{Router: c.Nodes[0].Router()}
		o := coord.DefaultOptions()
		tc := coord.New(s, o)
		defer tc.Close()
		a, b := "key0", ""
		for i := 1; b == ""; i++ {
			if k := fmt.Sprint("key", i); s.Partition(op.Key([]byte(k))) != s.Partition(op.Key([]byte(a))) {
				b = k
			}
		}
		var moved atomic.Int64 // also incremented by background resolution
		n := 0
		move := func() error {
			for id := uint32(1); id <= 2; id++ {
				moved.Add(int64(changeLeader(c, id)))
			}
			return nil
		}
		for _, phase := range []string{"prepare", "commit", "prewrite", "check", "decide", "resolve"} {
			for _, after := range []bool{false, true} {
				n++
				v, done := fmt.Sprint(n), new(atomic.Bool)
				hook := func(at string, _ []op.Op) error {
					if at == phase && !done.Swap(true) {
						return move()
					}
					return nil
				}
				if s.set(hook, nil); after {
					s.set(nil, hook)
				}
				if phase == "commit" {
					tc.ShareFirstWrites(a)
				}
				var err error
				if ops := []op.Op{get("other"), set(a, v), set(b, v)}; phase == "prepare" || phase == "commit" {
					_, _, err = tc.Atomic(context.Background(), ops, nil)
				} else {
					_, err = transact(tc, ops...)
				}
				s.set(nil, nil)
				for node := range c.Nodes {
					out := c.Do(node, get(a), get(b))
					has := text(out[0])
					if has != text(out[1]) {
						t.Errorf("%s: node %d has %q and %q", phase, node, has, text(out[1]))
					}
					if uncertain := errors.Is(err, router.ErrUncertain); !uncertain && (err == nil) != (has == v) {
						t.Errorf("%s: it ended with %v, and node %d has %q", phase, err, node, has)
					}
				}
			}
		}
		if moved.Load() < 8 {
			t.Errorf("only %d leaders were changed", moved.Load())
		}
	})
}

// everywhere gives every partition a replica on every node.
func everywhere(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	err := c.Nodes[0].Meta().Change(context.Background(), "cluster", func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, err
		}
		for i := range s.Ranges {
			s.Ranges[i].Replicas = s.Members()
		}
		return s.Encode(), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	c.WaitPlaced()
}

// changeLeader transfers a partition's leadership. It returns 1 on success and 0 otherwise.
func changeLeader(c *clustertest.Cluster, id uint32) int {
	for i, n := range c.Nodes {
		r := n.Replica(id)
		if r == nil || !r.Leads() {
			continue
		}
		next := c.Nodes[(i+1)%len(c.Nodes)]
		if r.Group().TransferLeadership(context.Background(), next.Stats().NodeID) == nil {
			return 1
		}
	}
	return 0
}
