package raftgroup

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Followers replace a leader that is reported down within a few round trips and without a split
// vote, whichever of them has the longer log and whenever each gets the report.
func TestLeaderThatIsDownIsReplacedAtOnce(t *testing.T) {
	for _, voters := range []int{3, 5} {
		for _, lag := range []time.Duration{0, electionStagger - time.Millisecond, electionStagger, 3 * electionStagger} {
			for _, unequal := range []bool{false, true} {
				inCluster(t, voters, 0, Timing{}, func(t *testing.T, c *cluster) { replaceDownLeader(t, c, lag, unequal) })
			}
		}
	}
}

// replaceDownLeader reports the leader's end to the follower with the highest priority only after
// lag. If unequal is set, that follower also lacks the last entry.
func replaceDownLeader(t *testing.T, c *cluster, lag time.Duration, unequal bool) {
	old := c.leader()
	time.Sleep(time.Second)
	rest := c.others(old)
	first := rest[0]
	for _, n := range rest {
		if precedes(7, n.group.voters.self, first.group.voters.self) {
			first = n
		}
	}
	c.wires.set(func() { c.wires.cut[[2]string{old.id, first.id}] = unequal })
	old.propose("last")
	time.Sleep(20 * time.Millisecond)
	term := old.group.Term()
	old.stop()
	began := time.Now()
	for _, n := range rest {
		if n != first {
			n.host.mux.HandlePeerDown(old.id)
		}
	}
	time.Sleep(lag)
	first.host.mux.HandlePeerDown(old.id)
	next := c.leader(rest...)
	if took := time.Since(began); took > 200*time.Millisecond || next.group.Term() != term+1 {
		t.Errorf("%d voters, lag %v, unequal logs %t: the election took %v and %d terms",
			len(c.nodes), lag, unequal, took, next.group.Term()-term)
	}
	next.propose("after")
}

// A false report to one follower deposes no leader, and the follower knows its leader again after
// the next heartbeat.
func TestFalseReportDeposesNoLeader(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		term := l.group.Term()
		for i := range 10 {
			time.Sleep(time.Second)
			follower := c.others(l)[i%2]
			if id, _ := follower.group.Leader(); id != l.id || follower.group.Term() != term {
				t.Fatalf("%s follows %q in term %d, want %s in term %d", follower.id, id, follower.group.Term(), l.id, term)
			}
			follower.host.mux.HandlePeerDown(l.id)
		}
	})
}

// A follower catches up although each message takes longer than callTimeout.
func TestFollowerOnSlowLinkCatchesUp(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		const bytesPerSec = 3_000_000 / 8
		l := c.leader()
		slow, term := c.others(l)[0], l.group.Term()
		c.wires.set(func() {
			c.wires.before = func(_, to string, request []byte) error {
				if to == slow.id {
					time.Sleep(time.Duration(len(request)) * time.Second / bytesPerSec)
				}
				return nil
			}
		})
		for i := range 3 {
			l.propose(fmt.Sprint(i, strings.Repeat("x", 900<<10)))
		}
		time.Sleep(15 * time.Second)
		if got := len(slow.machine.commands()); got != 3 || l.group.Term() != term {
			t.Errorf("the follower has %d of 3 entries; the term went from %d to %d", got, term, l.group.Term())
		}
	})
}
