package wait_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// callHook runs around the next call of one kind.
type callHook struct {
	kind   rpc.Kind
	around func(call func())
}

type hookedNetwork struct {
	raftgroup.Network
	next *atomic.Pointer[callHook]
}

func (n hookedNetwork) Call(ctx context.Context, addr string, request []byte) (response []byte, err error) {
	hook := n.next.Load()
	if hook == nil || rpc.Kind(request[0]) != hook.kind || !n.next.CompareAndSwap(hook, nil) {
		return n.Network.Call(ctx, addr, request)
	}
	hook.around(func() { response, err = n.Network.Call(ctx, addr, request) })
	return response, err
}

func withHooks(t *testing.T, partitions int, test func(t *testing.T, c *clustertest.Cluster, set func(*callHook))) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var next atomic.Pointer[callHook]
		c := clustertest.New(t, dir, 3, partitions, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Network, cfg.KeepLeaders = hookedNetwork{cfg.Network, &next}, true }
		c.OpenAll()
		defer c.Close()
		time.Sleep(2 * time.Second)
		test(t, c, next.Store)
	})
}

// A served waiter does not leave the queue before the update with its successor has arrived.
func TestLeaveDoesNotOvertakeAnUpdate(t *testing.T) {
	withHooks(t, 1, func(t *testing.T, c *clustertest.Cluster, set func(*callHook)) {
		leader := c.AwaitLeader(jobsPartition(c))
		follower := (leader + 1) % 3
		first := blockOn(t, c, follower)[0]
		set(&callHook{rpc.WaitUpdate, func(call func()) {
			time.Sleep(100 * time.Millisecond)
			call()
		}})
		second := newPopper(c, follower, jobs, "{q}other").start(t, c.Nodes[follower].Waits())
		third := newPopper(c, leader, jobs).start(t, c.Nodes[leader].Waits())
		time.Sleep(10 * time.Millisecond)
		serveInOrder(t, c, leader, []*popper{first, second, third})
	})
}

// A node that knows a newer term does not believe the old leader that a key is absent.
func TestAdmissionIsDiscardedInNewTerm(t *testing.T) {
	withHooks(t, 1, func(t *testing.T, c *clustertest.Cluster, set func(*callHook)) {
		id := jobsPartition(c)
		old := c.AwaitLeader(id)
		follower := (old + 1) % 3
		set(&callHook{rpc.WaitAdmit, func(call func()) {
			call()
			if err := c.Nodes[old].Replica(id).Group().TransferLeadership(t.Context(), c.Nodes[follower].Stats().NodeID); err != nil {
				t.Error(err)
			}
			c.Do(follower, pushOp(jobs, "a"))
		}})
		p := newPopper(c, follower, jobs).start(t, c.Nodes[follower].Waits())
		if p.blocked {
			t.Error("the command has blocked on an answer that no quorum has confirmed")
		}
		p.want(t, "a", promptly)
	})
}

// A withdrawal reaches the leader after a delay, even if no other change follows.
func TestDelayedUpdateIsSent(t *testing.T) {
	withHooks(t, 1, func(t *testing.T, c *clustertest.Cluster, set func(*callHook)) {
		follower := (c.AwaitLeader(jobsPartition(c)) + 1) % 3
		p := newPopper(c, follower, jobs, "{q}other").start(t, c.Nodes[follower].Waits())
		time.Sleep(promptly)
		var sent atomic.Bool
		set(&callHook{rpc.WaitUpdate, func(call func()) {
			sent.Store(true)
			call()
		}})
		p.cancel()
		for _, want := range []bool{false, true} {
			time.Sleep(4 * time.Millisecond)
			if sent.Load() != want {
				t.Errorf("sent is %v, want %v", !want, want)
			}
		}
	})
}

// moveLeader makes a node the leader of a key.
func moveLeader(t *testing.T, c *clustertest.Cluster, key string, to int) {
	id := c.Nodes[0].Router().Partition(op.Key([]byte(key)))
	if from := c.AwaitLeader(id); from != to {
		if err := c.Nodes[from].Replica(id).Group().TransferLeadership(t.Context(), c.Nodes[to].Stats().NodeID); err != nil {
			t.Error(err)
		}
	}
}

// A node believes its own read that a key is absent only if the node that it asks about the other keys
// knows no newer term.
func TestLocalReadNeedsRemoteConfirmation(t *testing.T) {
	const local, remote = "{a}jobs", "{b}jobs"
	withHooks(t, 2, func(t *testing.T, c *clustertest.Cluster, set func(*callHook)) {
		moveLeader(t, c, local, 0)
		moveLeader(t, c, remote, 1)
		start := func() *popper {
			time.Sleep(promptly)
			return newPopper(c, 0, local, remote).start(t, c.Nodes[0].Waits())
		}
		start()
		if p := start(); p.reserved != nil {
			t.Errorf("after a confirmed read, the command made an attempt with %v reserved", p.reserved)
		}
		set(&callHook{rpc.WaitAdmit, func(call func()) {
			moveLeader(t, c, local, 1)
			call()
		}})
		if p := start(); !slices.Equal(p.reserved, []bool{true, true}) {
			t.Errorf("the command must read its keys again, but had %v reserved", p.reserved)
		}
	})
}

// A stream has no request at its leader while its node serves a wake-up.
func TestReaderThatJoinsDuringAWakeUp(t *testing.T) {
	withHooks(t, 1, func(t *testing.T, c *clustertest.Cluster, set func(*callHook)) {
		leader := jobsLeader(c)
		follower := (leader + 1) % 3
		first := await(t.Context(), c, follower, readFrom(jobs, 1, 0))
		first.wantNone(t)
		joined := make(chan reply, 1)
		set(&callHook{rpc.Read, func(call func()) {
			joined <- await(t.Context(), c, follower, readFrom(jobs, 2, 0))
			call()
		}})
		c.Do(leader, addEntry(jobs, 1))
		first.want(t, "[1]", promptly)
		c.Do(leader, addEntry(jobs, 2))
		(<-joined).want(t, "[2]", promptly)
	})
}
