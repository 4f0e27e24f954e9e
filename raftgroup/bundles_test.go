package raftgroup

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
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

// The announced entries of four groups reach one follower in one message, and the other follower in larger batches.
func TestExpectedEntriesShareABundle(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		groups := []*Group{l.group, c.openLedBy(l, 8), c.openLedBy(l, 9), c.openLedBy(l, 10)}
		const rounds = 50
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
			}
		}
		run() // The speeds of both followers are known after this.
		messages := map[byte]int{}
		c.wires.set(func() {
			c.wires.before = func(_, _ string, request []byte) error {
				c.wires.set(func() { messages[request[0]]++ })
				return nil
			}
		})
		run()
		c.wires.set(func() {
			appends, bundles := messages[kindAppend], messages[kindBundle]
			shared := bundles >= rounds && appends+bundles <= rounds*3/2
			if !shared {
				t.Errorf("%d rounds took %d bundles and %d single appends", rounds, bundles, appends)
			}
		})
	})
}
