package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// With one of three nodes down, a write needs the other follower. A lost message must not delay it
// until CommitTimeout.
func TestLostAppendIsResentSoon(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		away, other := c.others(leader)[0], c.others(leader)[1]
		c.wires.isolate(away.id, true)
		leader.propose("before")
		for range 20 {
			time.Sleep(300 * time.Millisecond) // let pending messages finish
			lost := false
			c.wires.set(func() {
				c.wires.before = func(_, to string, request []byte) (err error) {
					c.wires.set(func() {
						if !lost && to == other.id && request[0] == kindAppend {
							lost, err = true, errCut
						}
					})
					return err
				}
			})
			began := time.Now()
			leader.propose("written")
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("the write took %v", took)
			}
			c.wires.set(func() {
				if !lost {
					t.Error("no message was lost")
				}
			})
		}
	})
}

// The same holds if the message is lost just after one to the node that is down.
func TestSecondLostAppendIsResentSoon(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		away, other := c.others(leader)[0], c.others(leader)[1]
		leader.propose("before")
		c.caughtUp(leader, away, other)
		time.Sleep(300 * time.Millisecond)
		lose := ""
		c.wires.set(func() {
			c.wires.before = func(_, to string, request []byte) (err error) {
				c.wires.set(func() {
					if to == away.id || to == lose && request[0] == kindAppend {
						err = errCut
					}
					if to == lose {
						lose = ""
					}
				})
				return err
			}
		})
		leader.propose("one")
		time.Sleep(5 * time.Millisecond)
		c.wires.set(func() { lose = other.id })
		began := time.Now()
		leader.propose("two")
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the write took %v", took)
		}
	})
}

// A returning follower catches up promptly, from the log or a snapshot. Raft's own backoff would
// delay it by up to ten seconds, during which the group tolerates no further failure.
func TestReturningFollowerSkipsBackoff(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 5}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		away := c.others(leader)[0]
		refuses := func(from, to string, _ []byte) error { // like a refused connection
			if from == away.id || to == away.id {
				return errCut
			}
			return nil
		}
		for i, d := range []time.Duration{5 * time.Second, 15 * time.Second, 40 * time.Second, 2 * time.Minute} {
			c.wires.set(func() { c.wires.before = refuses })
			for k := range 1 + 30*(i%2) {
				leader.propose(fmt.Sprint(i, k))
			}
			if err := leader.group.Compact(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(d)
			c.wires.set(func() { c.wires.before = nil })
			back := time.Now()
			c.caughtUp(leader, away)
			if took := time.Since(back); took > 3*time.Second {
				t.Errorf("a follower that was away for %v waited for %v", d, took)
			}
		}
	})
}

// A follower that lags by more than one message's worth of entries receives them in several.
func TestLargeEntriesReachLaggingFollower(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		stale := c.others(leader)[0]
		stale.stop()
		for range 40 {
			leader.propose(strings.Repeat("x", 100<<10))
		}
		leader.propose(strings.Repeat("y", 3*appendBytesMax/2)) // A single entry may exceed the limit.
		c.wires.set(func() {
			c.wires.before = func(_, _ string, request []byte) error {
				if len(request) > 2*appendBytesMax {
					return errors.New("the message is too long for a frame")
				}
				return nil
			}
		})
		stale.start()
		c.caughtUp(leader, c.nodes...)
		if n := c.wires.sent(kindInstall); n > 0 {
			t.Errorf("%d snapshots were sent; the test is vacuous", n)
		}
	})
}

// A follower whose writes take longer than callTimeout can replace the other follower within a few of them.
func TestSlowFollowerKeepsUp(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		const writeTime = callTimeout + 200*time.Millisecond
		leader := c.leader()
		slow, fast := c.others(leader)[0], c.others(leader)[1]
		slow.writeTime.Store(int64(writeTime))
		defer slow.writeTime.Store(0)
		for range 2000 {
			leader.propose("x")
			time.Sleep(5 * time.Millisecond)
		}
		fast.stop()
		last := leader.group.Propose([]byte("last"))
		for range 30 { // Every append has new entries, so none is answered without a write.
			time.Sleep(writeTime / 10)
			leader.group.Propose([]byte("later"))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, _, err := last.Wait(ctx); err != nil {
			t.Error(err)
		}
	})
}

// The log of a deposed leader can have its successor's entries, which must not go out in a request of the old term.
func TestAppendIsFilledOnlyInItsTerm(t *testing.T) {
	inCluster(t, 3, 0, Timing{MaxAppendEntries: 1}, func(t *testing.T, c *cluster) {
		first := c.leader()
		second := c.others(first)[0]
		first.propose("entry")
		term := leads(first.group.instance.Load())
		filled := func() bool {
			// Nothing is known of this follower in any term, so a request from the start of the log matches it.
			req := &raft.AppendEntriesRequest{Term: term, Entries: []*raft.Log{{Index: 1}}}
			first.group.instance.Load().transport.fillAppend("new", req)
			return len(req.Entries) > 1
		}
		if !filled() {
			t.Fatal("the leader did not fill a request of its term")
		}
		for _, next := range []*node{second, first} {
			if err := c.leader().group.TransferLeadership(t.Context(), next.id); err != nil {
				t.Fatal(err)
			}
			c.leader(next).propose("entry")
			c.caughtUp(next, c.nodes...)
			if filled() {
				t.Errorf("%s filled a request of term %d while %s leads a later term", first.id, term, next.id)
			}
		}
	})
}

// A leader that sends a snapshot gets more time before it counts as stalled. Waiting for a follower that is down is no such reason.
func TestNoSnapshotIsBeingSentToAStoppedFollower(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
		leader, _ := behind(c)
		time.Sleep(2 * awaitFollowerMax) // The append that was pending fails, and Raft turns to a snapshot.
		for range 10 {
			time.Sleep(time.Second)
			if leader.group.Status().SendingSnapshot {
				t.Fatal("the leader reports a snapshot in flight")
			}
		}
	})
}

// Between two attempts to send a snapshot, none is in flight, but the member still cannot store an entry.
func TestStatusOmitsTheLogOfAMemberThatNeedsASnapshot(t *testing.T) {
	for name, lostByMember := range map[string]bool{"truncated by the leader": false, "lost by the member": true} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
				leader, stale := behind(c)
				restart := stale.start
				if lostByMember {
					stale.start()
					c.caughtUp(leader, stale)
					restart = stale.recreate
				}
				var attempts atomic.Int64
				stale.tune = func(cfg *GroupConfig) {
					cfg.Admit = func(io.Reader) error {
						if attempts.Add(1) <= 3 {
							return errors.New("another snapshot is being installed")
						}
						return nil
					}
				}
				restart()
				leader.propose("entry")
				c.until("the first attempt", func() bool { return attempts.Load() > 0 })
				c.until("the last attempt", func() bool {
					stored, known := leader.group.Status().Stored[stale.id]
					refused := attempts.Load() <= 3
					if known && refused {
						t.Fatalf("the leader reports a log up to %d before the snapshot", stored)
					}
					return !refused
				})
				c.until("the log is reported", func() bool {
					s := leader.group.Status()
					return s.Stored[stale.id] == s.Last
				})
			})
		})
	}
}

// A new leader does not know whether it has the entries that follow a snapshot from its predecessor.
func TestNewLeaderOmitsALogThatItHasNotSeen(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		first := c.leader()
		first.propose("entry")
		c.caughtUp(first, c.nodes...)
		next, silent := c.others(first)[0], c.others(first)[1]
		silent.stop()
		if err := first.group.TransferLeadership(t.Context(), next.id); err != nil {
			t.Fatal(err)
		}
		c.leader(next).propose("entry")
		s := next.group.Status()
		if _, known := s.Stored[silent.id]; known || s.Stored[first.id] != s.Last {
			t.Errorf("the logs are %v, want only %s at %d", s.Stored, first.id, s.Last)
		}
	})
}
