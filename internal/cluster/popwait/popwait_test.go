package popwait_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

var keys = [][]byte{[]byte("jobs")}

// client is a waiter that pops one element.
type client struct {
	cancel context.CancelFunc
	tries  atomic.Int32
	got    string
	done   chan error
}

func block(t *testing.T, c *clustertest.Cluster, node int) *client {
	n := c.Nodes[node]
	start, err := n.PopWaits().Enqueue(t.Context(), keys, mvcc.TypeList)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	w := &client{cancel: cancel, done: make(chan error, 1)}
	start(ctx, func(key []byte) bool {
		w.tries.Add(1)
		out := n.Router().Do(context.Background(), []op.Op{&op.ListPop{Key: key, Left: true, Count: 1}})[0]
		all, _ := collection.FlatStrings(out.Value)
		if len(all) > 0 {
			w.got = string(all[0])
		}
		return len(all) > 0
	}, func(err error) { w.done <- err })
	return w
}

func push(c *clustertest.Cluster, node int, elements ...string) {
	o := &op.ListPush{Key: keys[0]}
	for _, e := range elements {
		o.Elements = append(o.Elements, []byte(e))
	}
	c.Do(node, o)
}

// want checks that the client gets an element with one attempt, before any refresh could help.
func (w *client) want(t *testing.T, element string) {
	t.Helper()
	select {
	case err := <-w.done:
		if err != nil || w.got != element || w.tries.Load() != 1 {
			t.Errorf("got %q after %d attempts (%v), want %q after one", w.got, w.tries.Load(), err, element)
		}
	case <-time.After(3 * time.Second):
		t.Fatalf("the waiter for %q was not served", element)
	}
}

func TestWaitersAreServedInOrder(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var waiters []*client
		for _, node := range []int{2, 0, 0, 1, 2, 1, 0, 2, 1} {
			waiters = append(waiters, block(t, c, node))
		}
		waiters[1].cancel() // node 0 must not pass its turn on to its next waiter out of order
		waiters[2].cancel()
		for _, w := range waiters[1:3] {
			if err := <-w.done; !errors.Is(err, router.ErrTryAgain) {
				t.Errorf("a cancelled wait ended with %v", err)
			}
		}
		waiters = append(waiters[:1], waiters[3:]...)
		push(c, 1, "0")
		waiters[0].want(t, "0")
		push(c, 0, "1", "2", "3", "4", "5")
		if taken := c.Nodes[0].PopWaits().Admit(t.Context(), keys, mvcc.TypeList); !taken[0] {
			t.Error("a new command may overtake the last waiter")
		}
		push(c, 2, "6", "7")
		for i, w := range waiters[1:] {
			w.want(t, fmt.Sprint(i+1))
		}
		if taken := c.Nodes[0].PopWaits().Admit(t.Context(), keys, mvcc.TypeList); taken[0] {
			t.Error("a new command has to wait although no waiter is left")
		}
	})
}

func TestOrderSurvivesTheLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		id := c.Nodes[0].Router().Partition(op.Key(keys[0]))
		old := c.AwaitLeader(id)
		a, b := (old+1)%3, (old+2)%3
		lost, first, second, third := block(t, c, old), block(t, c, b), block(t, c, a), block(t, c, b)
		c.Stop(old)
		if err := <-lost.done; !errors.Is(err, router.ErrTryAgain) {
			t.Errorf("the wait on the stopped node ended with %v", err)
		}
		c.AwaitLeader(id)
		time.Sleep(time.Second) // both nodes register with the new leader
		push(c, a, "a", "b", "c")
		first.want(t, "a")
		second.want(t, "b")
		third.want(t, "c")
	})
}

func TestStoppedNodeIsSkipped(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(c.Nodes[0].Router().Partition(op.Key(keys[0])))
		block(t, c, (leader+1)%3)
		next := block(t, c, (leader+2)%3)
		c.Stop((leader + 1) % 3)
		push(c, leader, "a")
		next.want(t, "a")
	})
}
