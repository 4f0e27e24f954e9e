package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

// An uncommitted configuration is not returned, because the caller may destroy a replica based on
// it.
func TestCommittedMembers(t *testing.T) {
	slow := Timing{HeartbeatTimeout: 2 * time.Minute, ElectionTimeout: 2 * time.Minute, LeaseTimeout: 2 * time.Minute}
	inCluster(t, 3, 0, slow, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("before")
		c.wires.set(func() {
			c.wires.before = func(_, _ string, request []byte) error {
				if request[0] == kindAppend {
					return errCut
				}
				return nil
			}
		})
		removed := make(chan error, 1)
		go func() { removed <- l.group.Remove(context.Background(), c.others(l)[0].id) }()
		c.until("the change is in the leader's log", func() bool { return len(l.group.Status().Peers) == 2 })
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := l.group.ReadIndex(ctx); err != nil {
			t.Fatal(err)
		}
		if peers, err := l.group.CommittedMembers(ctx); err == nil {
			t.Fatalf("returned %v, which is not committed", peers)
		}
		c.wires.set(func() { c.wires.before = nil })
		if err := <-removed; err != nil {
			t.Fatal(err)
		}
		if peers, err := l.group.CommittedMembers(t.Context()); err != nil || len(peers) != 2 {
			t.Fatal(peers, err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := l.group.ReadIndex(ctx); err != nil {
			t.Fatal("reads wait after members were asked for:", err)
		}
	})
}

// A removed and recreated replica has an empty log. A peer that was isolated before the removal
// still counts it as a voter, and must not be elected by its vote.
func TestBlankReplicaDoesNotVote(t *testing.T) {
	inCluster(t, 3, 1, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("first")
		c.caughtUp(old, c.nodes[:3]...)
		c.wires.isolate(old.id, true)
		next, added := c.leader(c.others(old)...), c.nodes[3]
		peer := Peer{ID: added.id, Addr: added.id}
		if err := next.group.AddNonvoter(t.Context(), peer); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(next, added)
		if err := next.group.AddVoter(t.Context(), peer); err != nil {
			t.Fatal(err)
		}
		back := c.others(next)[slices.IndexFunc(c.others(next), func(n *node) bool { return n != old && n != added })]
		if err := next.group.Remove(t.Context(), back.id); err != nil {
			t.Fatal(err)
		}
		next.propose("acknowledged")
		c.until("the isolated leader has stepped down", func() bool { return !old.group.Status().Leader })
		back.stop()
		back.dir, back.machine, c.peers = t.TempDir(), &memoryMachine{}, nil
		back.start()
		if back.group.ConfirmsTerm(old.group.Term()) {
			t.Error("it confirms a term, and does not know whether it voted in a later one")
		}
		c.wires.set(func() {
			delete(c.wires.cut, [2]string{old.id, back.id})
			delete(c.wires.cut, [2]string{back.id, old.id})
		})
		time.Sleep(time.Minute)
		if s := old.group.Status(); s.Leader {
			t.Fatalf("%s leads in term %d, and %s in term %d", old.id, s.Term, next.id, next.group.Term())
		}
		c.wires.isolate(old.id, false)
		if err := next.group.AddNonvoter(t.Context(), Peer{ID: back.id, Addr: back.id}); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(next, c.nodes...)
	})
}

// A recreated replica is still catching up to its former log. A peer that was isolated before the
// removal must not get its vote with a log that is only longer than the partial one.
func TestRecreatedReplicaRejectsShorterLog(t *testing.T) {
	inCluster(t, 3, 1, Timing{MaxAppendEntries: 1}, func(t *testing.T, c *cluster) {
		old := c.leader()
		for i := range 10 {
			old.propose(fmt.Sprint(i))
		}
		c.caughtUp(old, c.nodes[:3]...)
		c.wires.isolate(old.id, true)
		next, added := c.leader(c.others(old)...), c.nodes[3]
		if err := next.group.AddNonvoter(t.Context(), Peer{ID: added.id, Addr: added.id}); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(next, added)
		if err := next.group.AddVoter(t.Context(), Peer{ID: added.id, Addr: added.id}); err != nil {
			t.Fatal(err)
		}
		back := c.others(next)[slices.IndexFunc(c.others(next), func(n *node) bool { return n != old && n != added })]
		if err := next.group.Remove(t.Context(), back.id); err != nil {
			t.Fatal(err)
		}
		next.propose("acknowledged")
		back.recreate()

		c.wires.set(func() { // It receives some entries and nothing after them.
			c.wires.before = func(from, to string, _ []byte) error {
				if _, last, _ := back.group.store.log.bounds(); from == next.id && to == back.id && last > 4 {
					return errCut
				}
				return nil
			}
		})
		if err := next.group.AddNonvoter(t.Context(), Peer{ID: back.id, Addr: back.id}); err != nil {
			t.Fatal(err)
		}
		c.until("it has some entries", func() bool { _, last, _ := back.group.store.log.bounds(); return last > 4 })
		c.wires.set(func() {
			delete(c.wires.cut, [2]string{old.id, back.id})
			delete(c.wires.cut, [2]string{back.id, old.id})
		})
		time.Sleep(time.Minute)
		if s := old.group.Status(); s.Leader {
			t.Fatalf("%s leads in term %d, and %s in term %d", old.id, s.Term, next.id, next.group.Term())
		}
		c.wires.set(func() { c.wires.before = nil })
		c.wires.isolate(old.id, false)
		c.caughtUp(next, c.nodes...)
	})
}

// grow replaces the single bootstrap voter of a group with the other nodes, and then recreates its
// replica.
func grow(t *testing.T, c *cluster) (founder, leader *node) {
	founder = c.leader()
	for i := range 20 {
		founder.propose(fmt.Sprint(i))
	}
	if err := founder.group.Compact(); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes[1:] {
		if err := founder.group.AddNonvoter(t.Context(), Peer{ID: n.id, Addr: n.id}); err != nil {
			t.Fatal(err)
		}
		c.caughtUp(founder, n)
		if err := founder.group.AddVoter(t.Context(), Peer{ID: n.id, Addr: n.id}); err != nil {
			t.Fatal(err)
		}
	}
	if err := founder.group.TransferLeadership(t.Context(), c.nodes[1].id); err != nil {
		t.Fatal(err)
	}
	leader = c.leader(c.nodes[1])
	if err := leader.group.Remove(t.Context(), founder.id); err != nil {
		t.Fatal(err)
	}
	leader.propose("acknowledged")
	founder.recreate()
	return founder, leader
}

// A recreated replica replays a configuration in which it was the only voter. It must not elect
// itself.
func TestRecreatedBootstrapVoterDoesNotCampaign(t *testing.T) {
	for _, trailing := range []uint64{1, 1000} { // with a snapshot, and with the log
		t.Run(fmt.Sprint(trailing), func(t *testing.T) {
			inCluster(t, 1, 2, Timing{MaxAppendEntries: 1, TrailingLogs: trailing}, func(t *testing.T, c *cluster) {
				founder, leader := grow(t, c)
				c.wires.set(func() { // It receives a part and nothing after it.
					c.wires.before = func(from, to string, _ []byte) error {
						if to == founder.id && len(founder.machine.commands()) > 2 {
							return errCut
						}
						return nil
					}
				})
				if err := leader.group.AddNonvoter(t.Context(), Peer{ID: founder.id, Addr: founder.id}); err != nil {
					t.Fatal(err)
				}
				c.until("it has something", func() bool { return len(founder.machine.commands()) > 0 })
				alone := func(when string) {
					t.Helper()
					time.Sleep(time.Minute)
					if s := founder.group.Status(); s.Leader {
						t.Fatalf("%s: %s leads in term %d, and %s in term %d", when, founder.id, s.Term, leader.id, leader.group.Term())
					}
				}
				alone("cut off")
				founder.stop()
				founder.start()
				alone("started again")
				c.wires.set(func() { c.wires.before = nil })
				leader = c.leader(c.nodes[1:]...)
				leader.propose("in the end")
				c.caughtUp(leader, c.nodes...)
				if err := leader.group.AddVoter(t.Context(), Peer{ID: founder.id, Addr: founder.id}); err != nil {
					t.Fatal(err)
				}
				if err := leader.group.TransferLeadership(t.Context(), founder.id); err != nil {
					t.Fatal(err)
				}
				c.leader(founder).propose("and it leads")
				c.caughtUp(founder, c.nodes...)
			})
		})
	}
}

// The leader's disk has no space for a membership change. hashicorp/raft uses the new configuration
// anyway. It would never vote for the member that it considers removed, and the two could not
// proceed without the third.
func TestUnstoredMembershipChange(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("first")
		c.caughtUp(old, c.nodes...)
		kept, third := c.others(old)[0], c.others(old)[1]
		old.refusal.Store(&errTest)
		if err := old.group.Remove(t.Context(), kept.id); err == nil {
			t.Fatal("removed, though it was not stored")
		}
		old.refusal.Store(nil)
		time.Sleep(10 * time.Second)
		c.leader().propose("second")
		for _, n := range c.nodes {
			if peers := n.group.Status().Peers; len(peers) != 3 {
				t.Errorf("%s uses the configuration %v", n.id, peers)
			}
		}
		c.wires.isolate(third.id, true)
		c.leader(old, kept).propose("in the end")
		c.wires.isolate(third.id, false)
	})
}

// ConfirmWithout needs the disks of a majority of the voters that would remain.
func TestConfirmWithout(t *testing.T) {
	for fault, begin := range map[string]func(*cluster, *node) (end func()){
		"is isolated":     func(c *cluster, n *node) func() { c.wires.isolate(n.id, true); return func() {} },
		"has a hung disk": func(_ *cluster, n *node) func() { return n.blockLog() },
	} {
		for _, voters := range []int{3, 4} {
			inCluster(t, voters, 0, Timing{}, func(t *testing.T, c *cluster) {
				l := c.leader()
				others := c.others(l)
				defer begin(c, others[0])()
				for id, want := range map[string]bool{others[0].id: true, others[1].id: voters == 4, "no member": true} {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					if err := l.group.ConfirmWithout(ctx, id); (err == nil) != want {
						t.Errorf("%d voters, of which %s %s, without %s: %v", voters, others[0].id, fault, id, err)
					}
					cancel()
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				if err := l.group.ReadIndex(ctx); err != nil {
					t.Errorf("a read after the confirmations: %v", err)
				}
				if err := others[1].group.ConfirmWithout(t.Context(), l.id); !errors.Is(err, ErrNotLeader) {
					t.Errorf("on a follower: %v", err)
				}
			})
		}
	}
}

// A remaining voter that is merely slow, or the leader itself, delays the confirmation until it has stored the entry.
func TestConfirmWithoutWaitsForASlowDisk(t *testing.T) {
	for _, voters := range []int{2, 3} {
		inCluster(t, voters, 0, Timing{}, func(t *testing.T, c *cluster) {
			l := c.leader()
			others, slow := c.others(l), l
			if voters == 3 {
				slow = others[1]
			}
			const syncTime = 900 * time.Millisecond
			began := time.Now()
			time.AfterFunc(syncTime, slow.blockLog())
			if err := l.group.ConfirmWithout(t.Context(), others[0].id); err != nil || time.Since(began) < syncTime {
				t.Errorf("%d voters: %v after %v", voters, err, time.Since(began))
			}
		})
	}
}
