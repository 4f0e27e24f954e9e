package raftgroup

import (
	"fmt"
	"testing"
	"time"
)

// One of two followers receives each entry at once, and the other in batches. When the first hangs,
// the other takes its place.
func TestNonQuorumFollowerGetsDelayedBatches(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		messages := map[string]int{}
		c.wires.set(func() {
			c.wires.before = func(from, to string, request []byte) error {
				if request[0] == kindAppend && from == l.id {
					c.wires.set(func() { messages[to]++ })
				}
				return nil
			}
		})
		a, b := c.others(l)[0], c.others(l)[1]
		write := func(n int) (toA, toB int, longest time.Duration) {
			c.wires.set(func() { clear(messages) })
			for i := range n {
				began := time.Now()
				l.propose(fmt.Sprint(i))
				longest = max(longest, time.Since(began))
			}
			c.wires.set(func() { toA, toB = messages[a.id], messages[b.id] })
			return toA, toB, longest
		}
		const roundTrip = 2 * time.Millisecond
		write(5) // Both latencies are known after this.
		toA, toB, longest := write(50)
		if max(toA, toB) < 50 || min(toA, toB) > 30 || longest > roundTrip {
			t.Errorf("%d and %d messages for 50 entries, which took %v at most", toA, toB, longest)
		}
		needed := a
		if toB > toA {
			needed = b
		}
		gate := make(chan struct{})
		needed.hang.Store(&gate)
		write(10)
		if _, _, took := write(50); took > roundTrip {
			t.Errorf("an entry took %v while a follower hung, %v before", took, longest)
		}
		needed.hang.Store(nil)
		close(gate)
		c.caughtUp(l, c.nodes...)
	})
}

// A follower that refuses entries answers fastest, but the other one must get them at once.
func TestRefusingFollowerIsNotNeeded(t *testing.T) {
	for refusing := range 2 {
		inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
			l := c.leader()
			write := func(n int) (longest time.Duration) {
				for i := range n {
					began := time.Now()
					l.propose(fmt.Sprint(i))
					longest = max(longest, time.Since(began))
				}
				return longest
			}
			write(10)
			before := write(10)
			c.others(l)[refusing].refusal.Store(&errTest)
			write(10)
			if took := write(30); took > before {
				t.Errorf("an entry took %v while a follower refused them, %v before", took, before)
			}
			c.others(l)[refusing].refusal.Store(nil)
			c.caughtUp(l, c.nodes...)
		})
	}
}
