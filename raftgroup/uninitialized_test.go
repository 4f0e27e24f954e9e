package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// An uninitialized replica accepts no entries, even from a complete log. It receives a snapshot
// once the leader has compacted the entries that it must not see.
func TestEmptyReplicaTakesASnapshotOnly(t *testing.T) {
	longtest.SkipIfShort(t)
	inCluster(t, 2, 1, Timing{}, func(t *testing.T, c *cluster) {
		late := c.nodes[2]
		late.stop()
		late.tune = func(cfg *GroupConfig) {
			cfg.Initialized = func() bool { return len(late.machine.commands()) > 0 }
		}
		late.start()
		leader := c.leader()
		for i := range 5 {
			leader.propose(fmt.Sprint(i))
		}
		index := leader.machine.Applied()
		if err := leader.group.AddNonvoter(t.Context(), Peer{ID: late.id, Addr: late.id}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if got := late.machine.commands(); len(got) > 0 {
			t.Fatalf("it has taken %v", got)
		}
		if err := leader.group.CompactPast(index); err != nil {
			t.Fatal(err)
		}
		if first := leader.group.Status().First; first <= index {
			t.Fatalf("the log begins at %d", first)
		}
		leader.propose("behind")
		c.caughtUp(leader, c.nodes...)
		if n := len(late.machine.restores); n == 0 {
			t.Fatal("no snapshot was installed")
		}
		if err := leader.group.CompactPast(index); err != nil {
			t.Fatal("again: ", err)
		}
	})
}

// A snapshot that Admit rejects changes no state and is sent again.
func TestRejectedSnapshotIsResent(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		leader, stale := behind(c)
		had := len(stale.machine.commands())
		refused := 0
		stale.tune = func(cfg *GroupConfig) {
			cfg.Admit = func(stream io.Reader) error {
				if b, err := io.ReadAll(stream); err != nil || len(b) == 0 {
					t.Errorf("%d bytes, %v", len(b), err)
				}
				if refused++; refused < 3 {
					return errors.New("not now")
				}
				if got := len(stale.machine.commands()); got != had {
					t.Errorf("%d commands, there were %d", got, had)
				}
				return nil
			}
		}
		stale.start()
		c.caughtUp(leader, stale)
		if len(stale.machine.restores) != 1 || refused < 3 {
			t.Errorf("restored %d times, refused %d times", len(stale.machine.restores), refused)
		}
	})
}

// losing restarts a follower that is uninitialized from when lost is set until it receives a
// snapshot.
func (c *cluster) losing() (follower *node, lost *atomic.Bool) {
	follower, lost = c.others(c.leader())[0], new(atomic.Bool)
	follower.stop()
	follower.tune = func(cfg *GroupConfig) {
		cfg.Initialized = func() bool { return !lost.Load() || follower.machine.restored() > 0 }
	}
	follower.start()
	return follower, lost
}

// A replica that loses its state accepts a snapshot that is not older, even if it contains nothing
// new.
func TestReplicaThatLosesItsState(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		follower, lost := c.losing()
		leader := c.leader()
		for i := range 5 {
			leader.propose(fmt.Sprint(i))
		}
		c.caughtUp(leader, c.nodes...)
		lost.Store(true)
		at := follower.machine.Applied()
		if err := leader.group.CompactPast(at); err != nil {
			t.Fatal(err)
		}
		leader.propose("behind")
		for range 600 {
			if follower.machine.restored() > 0 {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		if follower.machine.restored() == 0 {
			t.Fatal("no snapshot was installed")
		}
		c.caughtUp(leader, c.nodes...)
	})
}

// A replica that lost its state discards its log for an earlier snapshot. The entries that it
// acknowledged are committed, so it must not elect a candidate that lacks them.
func TestReplicaWithLostStateRejectsShorterLog(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		follower, lost := c.losing()
		leader := c.leader()
		leader.propose("first")
		c.caughtUp(leader, c.nodes...)
		if err := leader.group.CompactPast(leader.machine.Applied()); err != nil {
			t.Fatal(err)
		}
		away := c.others(leader)[slices.IndexFunc(c.others(leader), func(n *node) bool { return n != follower })]
		c.wires.isolate(away.id, true)
		leader.propose("acknowledged")
		lost.Store(true)
		c.wires.set(func() { // It receives the snapshot and nothing after it.
			c.wires.before = func(from, to string, _ []byte) error {
				if to == follower.id && from == leader.id && follower.machine.restored() > 0 {
					return errCut
				}
				return nil
			}
		})
		c.until("the snapshot is there", func() bool { return follower.machine.restored() > 0 })
		c.wires.isolate(leader.id, true)
		c.wires.set(func() {
			delete(c.wires.cut, [2]string{away.id, follower.id})
			delete(c.wires.cut, [2]string{follower.id, away.id})
		})
		time.Sleep(time.Minute)
		if away.group.Status().Leader {
			t.Fatal("the leader lacks acknowledged entries")
		}
		c.wires.set(func() { c.wires.before = nil })
		c.wires.isolate(leader.id, false)
		c.wires.isolate(away.id, false)
		leader = c.leader()
		leader.propose("in the end")
		c.caughtUp(leader, c.nodes...)
		if !slices.Contains(leader.machine.commands(), "acknowledged") {
			t.Fatal("what was acknowledged is lost")
		}
	})
}

// The leader notices a replica that lost its state even if there are no writes.
func TestReplicaOfAnIdleGroupThatLosesItsState(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		follower, lost := c.losing()
		leader := c.leader()
		leader.propose("first")
		c.caughtUp(leader, c.nodes...)
		time.Sleep(10 * time.Second)
		lost.Store(true)
		if err := leader.group.CompactPast(follower.machine.Applied()); err != nil {
			t.Fatal(err)
		}
		c.until("a snapshot is there", func() bool { return follower.machine.restored() > 0 })
		c.caughtUp(leader, c.nodes...)
	})
}
