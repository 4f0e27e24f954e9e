package controller_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// impaired is a cluster of three nodes with the default timeouts, whose disks can become slow or full. Node i is in
// the zone zi. All times in its tests are virtual.
type impaired struct {
	*clustertest.Cluster
	t      *testing.T
	groups int
	delay  [3]atomic.Int64 // of each log sync
	full   [3]atomic.Bool
}

func runImpaired(t *testing.T, partitions int, test func(t *testing.T, c *impaired)) {
	runWithLeaders(t, partitions, true, test)
}

// runWithLeaders is runImpaired for a cluster that spreads its leaders or keeps them together.
func runWithLeaders(t *testing.T, partitions int, spread bool, test func(t *testing.T, c *impaired)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := &impaired{Cluster: clustertest.New(t, dir, 3, partitions, 1), t: t, groups: partitions + 1}
		c.Tune = func(i int, cfg *node.Config) {
			cfg.Timing, cfg.Zone, cfg.DiskReserveBytes = raftgroup.Timing{}, fmt.Sprint("z", i), 1<<30
			cfg.Limits.AlwaysSpread = spread
			cfg.Log.Sync = func(*os.File) error {
				time.Sleep(time.Duration(c.delay[i].Load()))
				return nil
			}
			cfg.DiskFree = func() (uint64, error) {
				if c.full[i].Load() {
					return 1<<30 - 1, nil
				}
				return 1 << 40, nil
			}
		}
		defer c.Close()
		defer c.slow(0, 0, 1, 2)
		c.OpenAll()
		time.Sleep(12 * time.Second) // The leaders settle.
		test(t, c)
	})
}

func (c *impaired) slow(delay time.Duration, nodes ...int) {
	for _, i := range nodes {
		c.delay[i].Store(int64(delay))
	}
}

// led returns the number of groups that a node leads.
func (c *impaired) led(i int) int { return len(c.Nodes[i].Stats().Led) }

// terms returns the sum of the terms of all groups.
func (c *impaired) terms() (sum uint64) {
	for id := range uint32(c.groups) {
		sum += c.Nodes[c.AwaitLeader(id)].Replica(id).Group().Status().Term
	}
	return sum
}

// load writes through a node until stop is called, which returns the errors.
func (c *impaired) load(via int) (stop func() error) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	var errs []error
	wg.Go(func() {
		for i := 0; clock.Pause(ctx, 300*time.Millisecond); i++ {
			errs = append(errs, c.Nodes[via].Router().Do(c.t.Context(), []op.Op{clustertest.Set(fmt.Sprint("k", i), "v")})[0].Err)
		}
	})
	return func() error {
		cancel()
		wg.Wait()
		return errors.Join(errs...)
	}
}

// expectLeader fails the test unless a node leads all groups after a time, and no group has an election afterwards.
func (c *impaired) expectLeader(i int, after time.Duration) {
	c.t.Helper()
	time.Sleep(after)
	led, terms := c.led(i), c.terms()
	time.Sleep(5 * time.Second)
	if now := c.terms(); led != c.groups || now != terms {
		c.t.Fatalf("after %v, node %d leads %d of %d groups; the sum of the terms went from %d to %d", after, i, led, c.groups, terms, now)
	}
}

func (c *impaired) prefer(zones ...string) {
	c.t.Helper()
	if err := c.Nodes[1].Operator().SetLeaderZones(c.t.Context(), zones); err != nil {
		c.t.Fatal(err)
	}
}

// The node with the slow disk is the meta leader. It leads nothing after 20 s and gets nothing back.
func TestLeadersLeaveSlowDisk(t *testing.T) {
	for _, tc := range []struct {
		delay      time.Duration
		partitions int
		idle       bool
	}{{200 * time.Millisecond, 3, true}, {time.Second, 1, false}, {time.Second, 3, false}, {2500 * time.Millisecond, 1, false}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			if tc.partitions > 1 {
				longtest.SkipIfShort(t)
				longtest.SkipIfQuick(t)
			}
			runImpaired(t, tc.partitions, func(t *testing.T, c *impaired) {
				slow := c.AwaitLeader(fsm.Meta)
				via, stop := (slow+1)%3, func() error { return nil }
				if !tc.idle {
					stop = c.load(via)
				}
				c.slow(tc.delay, slow)
				time.Sleep(20 * time.Second)
				_ = stop() // Writes may fail until the leaders have moved.
				if led := c.led(slow); led > 0 {
					t.Fatalf("the slow node leads %d groups", led)
				}
				time.Sleep(10 * time.Second) // The meta group may follow the only partition.
				terms, began := c.terms(), time.Now()
				for i := range 10 {
					c.Do(via, clustertest.Set(fmt.Sprint("k", i), "v"))
				}
				if took := time.Since(began); took >= tc.delay {
					t.Errorf("ten writes took %v", took)
				}
				time.Sleep(20 * time.Second)
				if now := c.terms(); now != terms || c.led(slow) > 0 {
					t.Errorf("the sum of the terms went from %d to %d, and the slow node leads %d groups", terms, now, c.led(slow))
				}
				err := c.Nodes[via].Operator().Lead(t.Context(), 1, c.Nodes[slow].Stats().NodeID)
				if !errors.Is(err, router.ErrTryAgain) || !strings.Contains(err.Error(), "has a slow disk") {
					t.Errorf("a transfer to the slow node returned %v", err)
				}
			})
		})
	}
}

// A client renews a lock of 15 s after 5 s, and reports it lost a second before its end.
func TestVerySlowLeaderLeavesWithinARenewal(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, onset := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond} {
		runImpaired(t, 1, func(t *testing.T, c *impaired) {
			slow := c.AwaitLeader(1)
			stop := c.load((slow + 1) % 3)
			time.Sleep(10*time.Second + onset)
			c.slow(2500*time.Millisecond, slow)
			began := time.Now()
			for c.led((slow+1)%3)+c.led((slow+2)%3) < c.groups && time.Since(began) < time.Minute {
				time.Sleep(100 * time.Millisecond)
			}
			if took := time.Since(began); took > 8500*time.Millisecond {
				t.Errorf("the leaders have moved after %v", took)
			}
			_ = stop() // Writes may fail until the leaders have moved.
		})
	}
}

// An operator moves the leaders off a node at the moment at which its disk becomes slow.
func TestBalancerAvoidsSlowDisk(t *testing.T) {
	longtest.SkipIfShort(t)
	runImpaired(t, 3, func(t *testing.T, c *impaired) {
		for id := uint32(1); id <= 3; id++ {
			c.Wait(func() error { return c.Nodes[0].Operator().Lead(t.Context(), id, fmt.Sprint("n", id/2)) })
		}
		c.slow(800*time.Millisecond, 2)
		terms := c.terms()
		time.Sleep(30 * time.Second)
		if now := c.terms(); now != terms {
			t.Errorf("the sum of the terms went from %d to %d", terms, now)
		}
	})
}

// The preferred node has a slow disk for five of every ten seconds. Its leaders leave once, and return after the end.
func TestAlternatingDiskDoesNotFlap(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	runImpaired(t, 1, func(t *testing.T, c *impaired) {
		c.prefer("z0", "z1")
		c.expectLeader(0, 5*time.Second)
		terms, stop := c.terms(), c.load(1)
		for range 9 {
			c.slow(time.Second, 0)
			time.Sleep(5 * time.Second)
			c.slow(0, 0)
			time.Sleep(5 * time.Second)
		}
		_ = stop() // Writes may fail until the leaders have moved.
		if elections := int(c.terms() - terms); elections > 2*c.groups || c.led(1) != c.groups {
			t.Errorf("there were %d elections, and the second zone leads %d groups", elections, c.led(1))
		}
		c.expectLeader(0, 65*time.Second)
	})
}

func TestEquallySlowDisksMoveNothing(t *testing.T) {
	longtest.SkipIfShort(t)
	runImpaired(t, 3, func(t *testing.T, c *impaired) {
		terms := c.terms()
		c.slow(900*time.Millisecond, 0, 1, 2)
		stop := c.load(1)
		time.Sleep(30 * time.Second)
		c.slow(0, 0, 1, 2)
		time.Sleep(15 * time.Second)
		_ = stop()
		if now := c.terms(); now != terms {
			t.Errorf("the sum of the terms went from %d to %d", terms, now)
		}
	})
}

// Each fault makes another node the best one.
func TestLeadersHaveTheBestRank(t *testing.T) {
	longtest.SkipIfShort(t)
	runImpaired(t, 2, func(t *testing.T, c *impaired) {
		c.prefer("z0", "z1")
		c.expectLeader(0, 5*time.Second)
		c.slow(120*time.Millisecond, 0)
		c.expectLeader(1, 20*time.Second)
		c.full[1].Store(true)
		c.expectLeader(2, 15*time.Second)
		c.full[2].Store(true)
		c.expectLeader(0, 15*time.Second)
		c.full[1].Store(false)
		c.full[2].Store(false)
		c.expectLeader(1, 15*time.Second)
	})
}

func TestLeadersReturnToTheirZone(t *testing.T) {
	runImpaired(t, 2, func(t *testing.T, c *impaired) {
		c.prefer("z2", "z1")
		c.expectLeader(2, 5*time.Second)
		c.Stop(2)
		c.expectLeader(1, 8*time.Second)
		c.Open(2)
		c.expectLeader(1, 20*time.Second)
		c.expectLeader(2, 10*time.Second)
		c.prefer("z0")
		c.expectLeader(0, 5*time.Second)
	})
}

func (c *impaired) condition(i int) placement.Condition {
	return c.Nodes[i].Status().Condition(c.Nodes[i].Identity().Node())
}

// The leader's heartbeats pass in each case, and its groups make no progress.
func TestStalledLeaderGivesWay(t *testing.T) {
	for name, stall := range map[string]func(c *impaired, leader int) (end func()){
		"small MTU": func(c *impaired, leader int) func() {
			c.Net.Narrow(clustertest.Address(leader), 1400)
			return c.Net.Heal
		},
		"blocked state machine": func(c *impaired, leader int) func() {
			gate := make(chan struct{})
			c.Nodes[leader].Replica(1).Machine().Observe(func([]mvcc.Change) { <-gate })
			return func() { close(gate) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			runImpaired(t, 1, func(t *testing.T, c *impaired) {
				leader := c.AwaitLeader(1)
				defer stall(c, leader)()
				go c.Nodes[leader].Router().Do(t.Context(), []op.Op{clustertest.Set("large", strings.Repeat("v", 3000))})
				time.Sleep(12 * time.Second)
				if led := c.led(leader); led > 0 || !c.condition(leader).Stalled {
					t.Fatalf("the node leads %d groups, and its condition is %+v", led, c.condition(leader))
				}
				c.Do((leader+1)%3, clustertest.Set("small", "v"))
			})
		})
	}
}

// A membership change enters the leader's log only after its sync, so the log shows no pending entry. The slow disk
// would move the leadership too, but later.
func TestLeaderStallsInAMembershipChange(t *testing.T) {
	runImpaired(t, 1, func(t *testing.T, c *impaired) {
		leader := c.AwaitLeader(1)
		group := c.Nodes[leader].Replica(1).Group()
		c.slow(time.Minute, leader)
		go group.AddNonvoter(t.Context(), raftgroup.Peer{ID: "new", Addr: "new"})
		time.Sleep(4500 * time.Millisecond)
		if status := group.Status(); status.Leader {
			t.Errorf("the node still leads: %+v", status)
		}
	})
}

// A leader stays if the other voters could not commit either.
func TestLeaderStaysIfOthersAreNoBetter(t *testing.T) {
	for name, impair := range map[string]func(c *impaired, a, b int){
		"slow followers": func(c *impaired, a, b int) { c.slow(6*time.Second, a, b) },
		"no quorum of others": func(c *impaired, a, b int) {
			c.Stop(a)
			c.slow(6*time.Second, 3-a-b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runImpaired(t, 1, func(t *testing.T, c *impaired) {
				leader := c.AwaitLeader(1)
				impair(c, (leader+1)%3, (leader+2)%3)
				stop := c.load(leader)
				time.Sleep(20 * time.Second)
				_ = stop() // The writes time out.
				if led := c.led(leader); led != c.groups || c.condition(leader).Stalled {
					t.Errorf("the node leads %d groups, and its condition is %+v", led, c.condition(leader))
				}
			})
		})
	}
}

// A node in the preferred zone is cut off for too short a time to count as unreachable.
func TestDeposedLeaderWaitsLongerEachTime(t *testing.T) {
	longtest.SkipIfQuick(t)
	runImpaired(t, 1, func(t *testing.T, c *impaired) {
		c.prefer("z0", "z1")
		c.expectLeader(0, 5*time.Second)
		if c.condition(1).Deposed || c.condition(2).Deposed {
			t.Fatal("a transfer counts as a failure")
		}
		for _, penalty := range []time.Duration{30 * time.Second, time.Minute} {
			c.Net.Isolate(clustertest.Address(0))
			time.Sleep(1500 * time.Millisecond)
			c.Net.Heal()
			c.expectLeader(1, penalty-6*time.Second)
			c.expectLeader(0, 8*time.Second)
		}
	})
}
