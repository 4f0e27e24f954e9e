package controller_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/state/fsm"
)

func runTogether(t *testing.T, test func(t *testing.T, c *impaired)) {
	runWithLeaders(t, 6, false, test)
}

// elections returns a function that counts the terms that all groups have begun since.
func (c *impaired) elections() func() int {
	before := c.terms()
	return func() int { return int(c.terms() - before) }
}

func TestNewClusterMovesNoLeader(t *testing.T) {
	runTogether(t, func(t *testing.T, c *impaired) {
		c.expectLeader(0, 0)
		first := c.Nodes[0].Replica(fsm.Meta).Group().Status().Term
		if terms := c.terms(); terms != first*uint64(c.groups) {
			t.Errorf("the terms of %d groups add up to %d, and that of the meta group is %d", c.groups, terms, first)
		}
	})
}

// The leaders gather after the elections, and the node that returns gets none back.
func TestLeadersGatherAfterACrash(t *testing.T) {
	runTogether(t, func(t *testing.T, c *impaired) {
		c.Stop(0)
		for id := range uint32(c.groups) {
			c.AwaitLeader(id)
		}
		meta := c.AwaitLeader(fsm.Meta)
		if c.led(meta) == c.groups {
			t.Fatal("the elections have not scattered the leaders")
		}
		stop := c.load(meta)
		c.expectLeader(meta, 15*time.Second)
		c.Open(0)
		c.expectLeader(meta, time.Minute)
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
}

// A planned stop, a drain and leader-zones each move every leadership once.
func TestLeadersMoveTogether(t *testing.T) {
	longtest.SkipIfQuick(t)
	for name, move := range map[string]func(c *impaired){
		"a planned stop": func(c *impaired) { c.Nodes[0].Controller().DrainLeaders(c.t.Context()) },
		"leader-zones":   func(c *impaired) { c.prefer("z1", "z2") },
		"a drain": func(c *impaired) {
			if err := c.Nodes[1].Operator().Drain(c.t.Context(), "n0", false); err != nil {
				c.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runTogether(t, func(t *testing.T, c *impaired) {
				stop, elections := c.load(2), c.elections()
				move(c)
				c.expectLeader(1, 5*time.Second)
				if err := stop(); err != nil || elections() != c.groups {
					t.Errorf("%d groups had %d elections; the writes returned %v", c.groups, elections(), err)
				}
			})
		})
	}
}

// The planner leaves an operator's choice alone for a time, and all partitions follow the meta group.
func TestOperatorMovesGatheredLeaders(t *testing.T) {
	runTogether(t, func(t *testing.T, c *impaired) {
		lead := func(id uint32, node int) {
			if err := c.Nodes[0].Operator().Lead(t.Context(), id, fmt.Sprint("n", node)); err != nil {
				t.Fatal(err)
			}
		}
		lead(3, 1)
		time.Sleep(14 * time.Second)
		if leader := c.Leader(3); leader != 1 {
			t.Errorf("after 14 s, node %d leads the partition that was moved to node 1", leader)
		}
		c.expectLeader(0, 3*time.Second)
		lead(fsm.Meta, 2)
		c.expectLeader(2, 5*time.Second)
	})
}
