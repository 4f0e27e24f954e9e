package raftgroup

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// openLedBy opens a further group on all nodes, and returns the replica that leads it.
func (c *cluster) openLedBy(leader *node, id uint32) (led *Group) {
	groups := map[string]*Group{}
	for _, n := range c.nodes {
		g, err := n.host.Open(GroupConfig{ID: id, Machine: &memoryMachine{}, Dir: filepath.Join(n.dir, fmt.Sprint(id)), Bootstrap: c.peers})
		if err != nil {
			c.t.Fatal(err)
		}
		groups[n.id] = g
	}
	for led = groups[leader.id]; led.ReadIndex(c.t.Context()) != nil; time.Sleep(time.Second) {
		if elected, _ := led.Leader(); elected != "" && elected != leader.id {
			_ = groups[elected].TransferLeadership(c.t.Context(), leader.id) // The loop repeats a failed transfer.
		}
	}
	return led
}

// sentTo counts the messages with entries that a node has received.
type sentTo struct{ bundles, appends int }

// countMessages runs a function, and returns the counts of each receiver, the one with the most bundles first.
func (c *cluster) countMessages(run func()) (counts []sentTo) {
	byNode := map[string]sentTo{}
	c.wires.set(func() {
		c.wires.before = func(_, to string, request []byte) error {
			c.wires.set(func() {
				sent := byNode[to]
				switch request[0] {
				case kindBundle:
					sent.bundles++
				case kindAppend:
					sent.appends++
				}
				byNode[to] = sent
			})
			return nil
		}
	})
	run()
	c.wires.set(func() {
		counts = slices.SortedFunc(maps.Values(byNode), func(a, b sentTo) int { return b.bundles - a.bundles })
	})
	return counts
}

// The announced entries of four groups reach one follower in one message, and the other follower in larger batches.
func TestExpectedEntriesShareABundle(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		groups := []*Group{l.group, c.openLedBy(l, 8), c.openLedBy(l, 9), c.openLedBy(l, 10)}
		const rounds, delay = 50, delayPausesMax * delayPause
		run := func() {
			for range rounds {
				l.host.Expect([]uint32{7, 8, 9, 10})
				var proposers sync.WaitGroup
				for _, g := range groups {
					proposers.Go(func() {
						if _, _, err := g.Propose([]byte("entry")).Wait(t.Context()); err != nil {
							t.Error(err)
						}
					})
				}
				proposers.Wait()
				synctest.Wait() // A group gets no reservation until its last append has returned.
			}
		}
		run() // The speeds of both followers are known after this.
		began := time.Now()
		sent := c.countMessages(run)
		// Delays that end at the same instant may miss each other, so each group can send its own batch.
		batchesMax := len(groups) * int(time.Since(began)/delay)
		if sent[0] != (sentTo{bundles: rounds}) || sent[1].bundles+sent[1].appends > batchesMax {
			t.Errorf("%d rounds took %+v, want one bundle each, and at most %d batches", rounds, sent, batchesMax)
		}
	})
}

// The entries that several groups delay for one follower leave together when the first delay ends.
func TestDelayedEntriesShareABundle(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		groups := []*Group{l.group, c.openLedBy(l, 8), c.openLedBy(l, 9), c.openLedBy(l, 10)}
		run := func() {
			for _, g := range groups {
				if _, _, err := g.Propose([]byte("entry")).Wait(t.Context()); err != nil {
					t.Error(err)
				}
			}
			synctest.Sleep(2 * delayPausesMax * delayPause)
		}
		run() // The speeds of both followers are known after this.
		run()
		if sent := c.countMessages(run); !slices.Equal(sent, []sentTo{{bundles: 1}, {appends: len(groups)}}) {
			t.Errorf("the followers have received %+v, want one bundle, and an append of each group", sent)
		}
	})
}
