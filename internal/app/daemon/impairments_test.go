package daemon

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/raftgroup/simnet"
)

var (
	pairsFlag    = flag.Int("pairs", 4, "the number of random pairs of faults in TestImpairments")
	pairSeedFlag = flag.Uint64("pair-seed", 1, "the seed of the first pair in TestImpairments")
)

// The bounds that docs/guarantees.md states.
const (
	slowLeaderBound    = 20 * time.Second
	stalledLeaderBound = 8 * time.Second
	brokenLinkBound    = 8 * time.Second
	electionBound      = 3 * time.Second
)

// TestImpairments checks the bounds on time for lasting faults. tests/cluster has the faults that need real processes.
func TestImpairments(t *testing.T) {
	longtest.SkipIfShort(t)
	rows := slices.Concat(slowDisks(), stalledLeaders(), brokenLinks(), lostZones(), slowTogether(), slowestHealthy(), slowThenDead(), pairs(),
		withLeadersTogether(slices.Concat(slowDisks(), stalledLeaders(), brokenLinks())))
	for _, row := range longtest.Pick(rows[:1], rows) {
		t.Run(row.name, row.run)
	}
}

// withLeadersTogether returns the rows for three nodes, changed so that the planner gathers the leaders.
func withLeadersTogether(all []impairment) (rows []impairment) {
	for _, row := range all {
		if row.zones == "" {
			row.name, row.together = "together: "+row.name, true
			rows = append(rows, row)
		}
	}
	return rows
}

func preferZones(zones string, first int) func(*trial) {
	return func(t *trial) {
		t.keep(0, "CONFIG SET leader-zones "+zones).Close()
		time.Sleep(5 * time.Second)
		if leaders := t.leaders(); slices.ContainsFunc(leaders, func(i int) bool { return i != first }) {
			t.t.Fatalf("the leaders are %v, want them on node %d", leaders, first)
		}
	}
}

func slowDisks() (rows []impairment) {
	for _, syncTime := range []time.Duration{200 * time.Millisecond, time.Second, 2500 * time.Millisecond} {
		for _, where := range []string{"a leader", "the meta leader"} {
			rows = append(rows, impairment{name: fmt.Sprintf("syncs of %v at %s", syncTime, where), inject: func(t *trial) {
				meta, slow := t.chiefs()
				if where == "the meta leader" {
					slow = meta
				}
				t.slow(syncTime, slow)
				t.expectLeadersOn(slowLeaderBound, t.others(slow)...)
				t.expectReport(t.others(slow)[0], "degraded")
			}})
		}
	}
	return append(rows,
		impairment{name: "syncs that are slow every other 5s", inject: func(t *trial) {
			meta, _ := t.chiefs()
			t.stallDisk(meta, time.Second, 5*time.Second)
			t.expectChanges(time.Minute, 2)
		}},
		impairment{name: "a slow disk and a full one", inject: func(t *trial) {
			meta, other := t.chiefs()
			t.slow(time.Second, meta)
			t.members[other].full.Store(true)
			t.expectLeadersOn(slowLeaderBound, t.others(meta, other)...)
		}},
		impairment{name: "a slow disk and a drain", inject: func(t *trial) {
			meta, other := t.chiefs()
			t.slow(time.Second, meta)
			time.Sleep(slowLeaderBound) // A drain that begins before the disk counts as slow leaves no healthy majority.
			t.keep(other, fmt.Sprint("NODE DRAIN n", other)).Close()
			t.expectLeadersOn(slowLeaderBound, t.others(meta, other)...)
		}},
		impairment{name: "a slow disk in the preferred zone", prepare: preferZones("b,c", 1), inject: func(t *trial) {
			t.slow(time.Second, 1)
			t.expectLeadersOn(slowLeaderBound, 2)
		}})
}

func stalledLeaders() []impairment {
	return []impairment{
		{name: "a hung disk at the meta leader", outageMax: stalledLeaderBound, inject: func(t *trial) {
			meta, _ := t.chiefs()
			t.slow(hung, meta)
			t.expectLeadersOn(stalledLeaderBound, t.others(meta)...)
		}},
		{name: "a small MTU at the meta leader", outageMax: stalledLeaderBound, inject: func(t *trial) {
			meta, other := t.chiefs()
			t.narrow(meta)
			t.expectLeadersOn(stalledLeaderBound, t.others(meta)...)
			t.expectReport(other, fmt.Sprint("stalled under the leadership of n", meta))
		}},
		{name: "a small MTU in the preferred zone", prepare: preferZones("a,b", 0), outageMax: stalledLeaderBound, inject: func(t *trial) {
			t.narrow(0)
			t.expectLeadersOn(stalledLeaderBound+3*time.Second, 1)
		}},
		{name: "a disk that stalls for 3s in every 10s", inject: func(t *trial) {
			meta, _ := t.chiefs()
			t.stallDisk(meta, 2*time.Second, 3*time.Second)
			t.expectLeadersOn(30*time.Second, t.others(meta)...)
		}},
		// The node gets the leaders back after 30 s and after another minute, and loses them at once. It then waits for two minutes.
		{name: "a node in the preferred zone that fails for 1.8s in every 7s", prepare: preferZones("a,b", 0), inject: func(t *trial) {
			links := t.isolation(0)
			t.recur(1800*time.Millisecond, 7*time.Second, func(on bool) { t.cut(links, on) })
			t.expectChanges(115*time.Second, 8)
			t.expectChanges(45*time.Second, 0)
		}},
	}
}

func brokenLinks() (rows []impairment) {
	// The meta leader is the first node, and the second leads a partition.
	for name, links := range map[string]func(n []int) []link{
		"a broken link at the meta leader":     func(n []int) []link { return between(n[:1], n[1:2]) },
		"a one-way link from the meta leader":  func(n []int) []link { return []link{{n[0], n[1]}} },
		"a one-way link to the meta leader":    func(n []int) []link { return []link{{n[1], n[0]}} },
		"a broken link between other leaders":  func(n []int) []link { return between(n[1:2], n[2:3]) },
		"a one-way link between other leaders": func(n []int) []link { return []link{{n[1], n[2]}} },
		"a bridge of five":                     func(n []int) []link { return between(n[:2], n[3:]) },
		"a ring of five": func(n []int) []link {
			return slices.Concat(between(n[:1], n[2:4]), between(n[1:2], n[3:]), between(n[2:3], n[4:]))
		},
		"a star of five": func(n []int) []link {
			return slices.Concat(between(n[:1], n[1:4]), between(n[1:2], n[2:4]), between(n[2:3], n[3:4]))
		},
	} {
		// A node that seemed down would lose its replicas during the fault.
		row := impairment{name: name, settings: []string{"node-dead-after-ms", "20000"}, outageMax: brokenLinkBound}
		if strings.HasSuffix(name, "five") {
			row.zones = "aaaaa"
		}
		row.inject = func(t *trial) {
			meta, other := t.chiefs()
			before := t.replicas()
			t.cut(links(append([]int{meta, other}, t.others(meta, other)...)), true)
			time.Sleep(trialHold)
			if after := t.replicas(); !slices.Equal(before, after) {
				t.t.Errorf("the nodes had %v replicas, and have %v", before, after)
			}
			t.expectReport(meta, "degraded")
		}
		rows = append(rows, row)
	}
	return append(rows,
		impairment{name: "a flapping link", outageMax: brokenLinkBound, inject: func(t *trial) {
			meta, other := t.chiefs()
			t.recur(4*time.Second, 8*time.Second, func(on bool) { t.cut([]link{{meta, other}, {other, meta}}, on) })
			time.Sleep(trialHold)
		}},
		impairment{name: "a broken link whose relays die", zones: "aaaaa", outageMax: brokenLinkBound, inject: func(t *trial) {
			meta, other := t.chiefs()
			t.cut([]link{{meta, other}, {other, meta}}, true)
			for _, i := range t.others(meta, other) {
				time.Sleep(10 * time.Second)
				t.kill(i)
				time.Sleep(10 * time.Second)
				t.boot(i)
			}
		}})
}

// lostZones loses the zone whose nodes were the first to join.
func lostZones() (rows []impairment) {
	for name, lose := range map[string]func(t *trial){
		"a zone is killed":  func(t *trial) { t.kill(0, 1, 2) },
		"a zone is cut off": func(t *trial) { t.cut(t.isolation(0, 1, 2), true) },
		"a zone flaps": func(t *trial) {
			links := t.isolation(0, 1, 2)
			t.recur(5*time.Second, 10*time.Second, func(on bool) { t.cut(links, on) })
		},
	} {
		rows = append(rows, impairment{name: name, zones: "aaabbcc", outageMax: electionBound, inject: func(t *trial) {
			t.expectReport(0, "any one zone may be lost")
			lose(t)
			t.expectChanges(trialHold, 2)
		}})
	}
	return rows
}

// slowTogether makes all nodes equally slow or busy, which must move no leader.
func slowTogether() []impairment {
	return []impairment{
		{name: "syncs of 900ms everywhere", inject: func(t *trial) {
			t.slow(900*time.Millisecond, t.others()...)
			t.expectChanges(trialHold, 0)
			t.expectNoRefusal()
		}},
		{name: "syncs of 4s everywhere", inject: func(t *trial) {
			t.slow(4*time.Second, t.others()...)
			t.expectChanges(trialHold, 0)
		}, ttl: 2 * time.Minute},
		{name: "disks that stall together", inject: func(t *trial) {
			for i := range t.members {
				t.stallDisk(i, 2*time.Second, 3*time.Second)
			}
			t.expectChanges(time.Minute, 0)
		}},
		{name: "bulk writes with slow syncs", outageMax: 10 * bulkSync, inject: bulkWrites},
		{name: "large values and a snapshot over slow links", zones: "aaaa", ttl: 2 * time.Minute, inject: slowSnapshot},
	}
}

const bulkSync = 400 * time.Millisecond

// bulkWrites queues more writes in one partition than it can commit within the time that a renewal has.
func bulkWrites(t *trial) {
	t.slow(bulkSync, t.others()...)
	pipeline := slices.Repeat([][]string{{"DEL", t.names("bulk")[0]}}, 512)
	for k := range 108 {
		t.recurring.Go(func() {
			c := client.New(t.options(k % len(t.members)))
			defer c.Close()
			for t.faults.Err() == nil {
				_, _ = c.Pipeline(t.faults, pipeline...) // The writes may time out.
			}
		})
	}
	t.expectChanges(20*time.Second, 0)
}

// slowSnapshot writes values that take seconds to arrive, and then moves a replica of their partition.
func slowSnapshot(t *trial) {
	t.Net.SetFaults(simnet.Faults{Latency: 50 * time.Millisecond, BytesPerSec: 200 << 10})
	leader, name := t.leaders()[1], t.names("large")[0]
	c, random := client.New(t.options(leader)), rand.NewChaCha8([32]byte{})
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.faults, time.Minute)
	defer cancel()
	for k := range 6 {
		value := make([]byte, 700<<10)
		_, _ = random.Read(value)
		if _, err := c.Do(ctx, "SET", fmt.Sprint("{", name, "}", k), string(value)); err != nil {
			t.t.Fatal(err)
		}
	}
	from := slices.IndexFunc(t.others(leader), func(i int) bool { return t.Nodes[i].Replica(1) != nil })
	t.move(1, t.others(leader)[from])
	for i := range t.members {
		if own := t.Nodes[i].Status().Condition(t.Nodes[i].Identity().Node()); own.Stalled || own.Deposed {
			t.t.Errorf("node %d counts as a failed leader: %+v", i, own)
		}
	}
	if now := t.leaders()[1]; now != leader {
		t.t.Errorf("the leadership has moved from node %d to node %d", leader, now)
	}
}

// singleFaults are the faults that pairs combines. Each impairs one node, or its link to another.
var singleFaults = []struct {
	name  string
	begin func(t *trial, i, other int)
}{
	{"slow disk", func(t *trial, i, _ int) { t.slow(time.Second, i) }},
	{"hung disk", func(t *trial, i, _ int) { t.slow(hung, i) }},
	{"stalling disk", func(t *trial, i, _ int) { t.stallDisk(i, 2*time.Second, 3*time.Second) }},
	{"full disk", func(t *trial, i, _ int) { t.members[i].full.Store(true) }},
	{"crash", func(t *trial, i, _ int) { t.kill(i) }},
	{"isolation", func(t *trial, i, _ int) { t.cut(t.isolation(i), true) }},
	{"flapping node", func(t *trial, i, _ int) {
		links := t.isolation(i)
		t.recur(1800*time.Millisecond, 7*time.Second, func(on bool) { t.cut(links, on) })
	}},
	{"broken link", func(t *trial, i, other int) { t.cut([]link{{i, other}, {other, i}}, true) }},
	{"one-way link", func(t *trial, i, other int) { t.cut([]link{{i, other}}, true) }},
	{"small MTU", func(t *trial, i, _ int) { t.excuse(i); t.narrow(i) }},
}

// pairs combines two faults at two leaders of five voters. They may take twice as long as one, so the locks have twice the TTL.
func pairs() (rows []impairment) {
	for seed := *pairSeedFlag; len(rows) < *pairsFlag; seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		first, second := singleFaults[random.IntN(len(singleFaults))], singleFaults[random.IntN(len(singleFaults))]
		rows = append(rows, impairment{
			name: fmt.Sprintf("pair %d: %s and %s", seed, first.name, second.name), zones: "aaaaa", settings: []string{"replication-factor", "5"},
			ttl: 2 * client.TTLDefault, outageMax: 2 * stalledLeaderBound,
			inject: func(t *trial) {
				a, b := t.chiefs()
				if random.IntN(2) == 0 {
					a, b = b, a
				}
				first.begin(t, a, t.others(a)[random.IntN(4)])
				time.Sleep(time.Duration(random.IntN(8000)) * time.Millisecond)
				second.begin(t, b, t.others(b)[random.IntN(4)])
				time.Sleep(trialHold)
			},
		})
	}
	return rows
}
