package daemon

import (
	"cmp"
	"context"
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/raftgroup/simnet"
)

var syncFlag = flag.Duration("sync", 900*time.Millisecond, "the duration of a slow sync in TestFailovers")

// TestFailovers ends the meta leader during each lasting condition that docs/guarantees.md allows. The rows of
// TestImpairments have those conditions under leaders that keep running. An unread log needs real processes, so its row is in tests/cluster.
func TestFailovers(t *testing.T) {
	longtest.SkipIfShort(t)
	rows := failovers()
	for _, row := range longtest.Pick(rows[:1], rows) {
		t.Run(row.name, row.run)
	}
}

// condition is a lasting condition that leaves a majority even without the meta leader.
type condition struct {
	name string
	// voters is the replication factor. The default is 3.
	voters int
	// zones is as in impairment. By default, there is one node for each voter.
	zones      string
	partitions int
	// begin starts the condition. The first node is the meta leader, and the second leads a partition if any other does.
	begin func(t *trial, nodes []int)
	// syncTime is that of the slowest disk that the remaining majority needs.
	syncTime time.Duration
	// bound is for the first write, without the time for syncs. The default is electionBound.
	bound time.Duration
	// more lists the endings besides a kill and a planned stop.
	more []ending
}

// ending is a way to lose a leader.
type ending struct {
	name string
	end  func(t *trial, leader int)
}

var (
	leaderKilled  = ending{"is killed", func(t *trial, i int) { t.Net.Down(clustertest.Address(i)) }}
	leaderStopped = ending{"is stopped", func(t *trial, i int) { t.stop(i) }}
	leaderFrozen  = ending{"freezes", func(t *trial, i int) { t.cut(t.isolation(i), true) }}
	allRestarted  = ending{"restarts with all nodes", restartAll}
)

func slowConditions(syncTime time.Duration) []condition {
	everywhere := func(t *trial, nodes []int) { t.slow(syncTime, nodes...) }
	all := []condition{
		{name: "slow syncs with one partition", partitions: 1, begin: everywhere},
		{name: "slow syncs with six partitions", partitions: 6, begin: everywhere, more: []ending{leaderFrozen, allRestarted}},
		{name: "slow syncs at five voters", voters: 5, begin: everywhere},
		{name: "slow syncs at a follower", begin: func(t *trial, nodes []int) { t.slow(syncTime, nodes[2]) }},
	}
	for i := range all {
		all[i].syncTime = syncTime
	}
	return all
}

func otherConditions() []condition {
	all := []condition{
		{name: "the end of a slow period", begin: func(t *trial, nodes []int) {
			t.slow(900*time.Millisecond, nodes...)
			time.AfterFunc(conditionLead-time.Second, func() { t.slow(0, nodes...) })
		}},
		{name: "round trips of 200ms", bound: stalledLeaderBound, begin: func(t *trial, _ []int) {
			t.Net.SetFaults(simnet.Faults{Latency: 100 * time.Millisecond})
		}},
		{name: "a broken link at the leader", bound: brokenLinkBound, begin: func(t *trial, nodes []int) {
			t.cut(between(nodes[:1], nodes[1:2]), true)
		}},
		// With fewer zones, a lost zone and a lost leader can leave no majority.
		{name: "the loss of one zone of five", voters: 5, zones: "aaabcde", bound: stalledLeaderBound, begin: func(t *trial, _ []int) {
			t.kill(0, 1, 2)
		}},
	}
	for _, fault := range singleFaults {
		begin := func(t *trial, nodes []int) { fault.begin(t, nodes[1], nodes[2]) }
		all = append(all, condition{name: fault.name + " at one of five", voters: 5, bound: stalledLeaderBound, begin: begin})
	}
	return all
}

// conditionLead is the least time for which a condition lasts before the leader ends.
const conditionLead = 10 * time.Second

// failoverSyncs is the number of syncs that docs/guarantees.md allows for a failover. Half of them are for split votes.
const failoverSyncs = 30

// limit returns the time within which all nodes must write again.
func (c condition) limit() time.Duration {
	return max(c.bound, electionBound) + failoverSyncs*c.syncTime
}

func failovers() (rows []impairment) {
	for _, c := range slices.Concat(slowConditions(*syncFlag), otherConditions()) {
		for _, e := range append([]ending{leaderKilled, leaderStopped}, c.more...) {
			row := impairment{name: c.name + ", and the leader " + e.name, partitions: c.partitions, ttl: time.Minute}
			if c.voters == 5 {
				row.zones = cmp.Or(c.zones, "aaaaa")
				row.settings = []string{"replication-factor", "5"}
			}
			if c.syncTime > 0 {
				row.outageMax = c.limit() // That includes the seconds in which a stopping leader hands over.
			}
			row.inject = func(t *trial) { c.failOver(t, e) }
			rows = append(rows, row)
		}
	}
	return rows
}

func (c condition) failOver(t *trial, e ending) {
	keys := t.names("first")
	var nodes []int
	for _, i := range append(t.leaders(), t.others()...) {
		if !slices.Contains(nodes, i) {
			nodes = append(nodes, i)
		}
	}
	c.begin(t, nodes)
	time.Sleep(conditionLead + rand.N(2*time.Second)) // The leader ends at any point of a sync.
	for t.leaders()[0] < 0 {
		time.Sleep(100 * time.Millisecond)
	}
	leader := t.leaders()[0]
	t.excuse(leader)
	via := slices.DeleteFunc(t.others(), func(i int) bool { return t.members[i].excused })
	e.end(t, leader)
	first, took := t.writeAll(keys, via)
	t.t.Logf("the first write took %v", first)
	t.t.Logf("all writes took %v", took)
	if bound := c.limit(); took > bound {
		t.t.Errorf("all writes took %v, want at most %v", took, bound)
	}
	if e.name == leaderKilled.name {
		t.kill(leader) // Closing a node takes virtual time, so until now it was only down for the network.
	}
}

// restartAll kills all nodes, and starts them with the disks that they had.
func restartAll(t *trial, leader int) {
	syncTime := time.Duration(t.members[leader].syncTime.Load())
	t.kill(t.others()...)
	for i, m := range t.members {
		t.start(i)
		// A node that is catching up may write a refusal before it reads. On a pipe, that blocks a writing client forever.
		t.recurring.Go(func() {
			select {
			case <-t.servers[i].catchUp.done:
			case <-time.After(time.Minute):
			}
			m.listener.Store(t.servers[i].clients)
		})
	}
	t.slow(syncTime, t.others()...) // Opening a node takes no virtual time, so no election has begun.
}

// writeAll writes each key through each of the nodes, and repeats a failed write for up to a minute. It returns the
// times until each key was written once, and until all writes were done.
func (t *trial) writeAll(keys []string, nodes []int) (first, all time.Duration) {
	ctx, cancel := context.WithTimeout(t.faults, time.Minute)
	defer cancel()
	began := time.Now()
	write := func(i int, key string) time.Duration {
		c := client.New(t.options(i))
		defer c.Close()
		for {
			_, err := c.Do(ctx, "INCR", key)
			if err == nil || !clock.Pause(ctx, 20*time.Millisecond) {
				return time.Since(began)
			}
		}
	}
	firsts := taskgroup.Map(keys, func(key string) time.Duration {
		return slices.Min(taskgroup.Map(nodes, func(i int) time.Duration { return write(i, key) }))
	})
	return slices.Max(firsts).Round(time.Millisecond), time.Since(began).Round(time.Millisecond)
}
