package cluster

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/netns"
)

// The bounds that docs/guarantees.md states.
const (
	slowLeaderBound = 20 * time.Second
	brokenLinkBound = 8 * time.Second
)

func slowDisks() (rows []impairment) {
	for _, delay := range []time.Duration{200 * time.Millisecond, time.Second, 2500 * time.Millisecond} {
		for _, where := range []string{"a leader", "the meta leader"} {
			rows = append(rows, impairment{name: fmt.Sprintf("syncs of %v at %s", delay, where), inject: func(t *trial) error {
				meta, slow := t.leaders()
				if where == "the meta leader" {
					slow = meta
				}
				t.DelaySyncs(slow, delay)
				return errors.Join(t.expectLeadersOn(t.Others(slow)...), t.expectStatus(t.Others(slow)[0], "degraded"))
			}})
		}
	}
	withDisks := framework.ClusterConfig{DiskBytes: 640 << 20, Args: []string{"--disk-reserve-bytes", fmt.Sprint(nemesis.Reserve)}}
	return append(rows,
		impairment{name: "syncs that are slow every other 5s", inject: func(t *trial) error {
			meta, _ := t.leaders()
			changes, err := t.alternate(5*time.Second, func() error { t.DelaySyncs(meta, time.Second); return nil })
			return errors.Join(err, expectFewTransfers(changes))
		}},
		impairment{name: "syncs of 900ms everywhere", inject: slowEverywhere},
		impairment{name: "a slow disk and a full one", cluster: withDisks, inject: func(t *trial) error {
			meta, other := t.leaders()
			t.DelaySyncs(meta, time.Second)
			return errors.Join(t.FillDisk(other, nemesis.Reserve/2), t.expectLeadersOn(t.Others(meta, other)...))
		}},
		impairment{name: "a slow disk and a drain", inject: func(t *trial) error {
			meta, other := t.leaders()
			t.DelaySyncs(meta, time.Second)
			// A drain that begins before the disk counts as slow leaves no healthy majority.
			return errors.Join(t.expectStatus(other, "slow"), t.do("NODE", "DRAIN", framework.Name(other)), t.expectLeadersOn(t.Others(meta, other)...),
				t.do("NODE", "DRAIN", framework.Name(other), "OFF"))
		}},
		impairment{name: "a slow disk in the preferred zone", cluster: framework.ClusterConfig{Zones: []string{"a", "b", "c"}},
			prepare: func(t *trial) error {
				return errors.Join(t.do("CONFIG", "SET", "leader-zones", "b,c"), t.Await(nemesis.RecoverMax, t.leadersOn(1)))
			},
			inject: func(t *trial) error {
				t.DelaySyncs(1, time.Second)
				return t.expectLeadersOn(2)
			}})
}

// slowEverywhere expects that equally slow disks move no leader, and leave no write in doubt.
func slowEverywhere(t *trial) error {
	for _, i := range t.Members() {
		t.DelaySyncs(i, 900*time.Millisecond)
	}
	var errs []error
	for end := time.Now().Add(*holdFlag); time.Now().Before(end); {
		t.Leaders()
		before := t.LeaderChanges
		for _, i := range t.Members() {
			_, err := t.Do(i, time.Minute, "SET", fmt.Sprint("slow.", t.Rng.Int()), "v")
			errs = append(errs, err)
		}
		if t.Leaders(); t.LeaderChanges > before {
			errs = append(errs, errors.New("a leader has changed"))
		}
	}
	return errors.Join(errs...)
}

// leadersOn returns a check that the given nodes lead all groups.
func (t *trial) leadersOn(nodes ...int) func() error {
	return func() error {
		leaders := t.Leaders()
		if len(leaders) <= trialPartitions || slices.ContainsFunc(slices.Collect(maps.Values(leaders)), func(i int) bool { return !slices.Contains(nodes, i) }) {
			return fmt.Errorf("the leaders are %v, want them on nodes %v", leaders, nodes)
		}
		return nil
	}
}

// expectLeadersOn holds a fault. The leaders must move to the given nodes, and stay there.
func (t *trial) expectLeadersOn(nodes ...int) error {
	end := time.Now().Add(*holdFlag)
	if err := t.within(slowLeaderBound, "the leaders had moved", t.leadersOn(nodes...)); err != nil {
		return err
	}
	t.watch(time.Until(end) / 2) // The balancer may still spread them over those nodes.
	if !*boundsFlag {
		t.watch(time.Until(end))
		return t.Await(nemesis.RecoverMax, t.leadersOn(nodes...))
	}
	return errors.Join(t.expectNoElection(time.Until(end)), t.leadersOn(nodes...)())
}

// expectFewTransfers allows each group two leader changes a minute.
func expectFewTransfers(changes int) error {
	if most := 2 * (trialPartitions + 1) * int(math.Ceil(holdFlag.Minutes())); changes > most {
		return fmt.Errorf("%d leaders changed, want at most %d", changes, most)
	}
	return nil
}

// expectStatus waits until kahuna status prints a text at node i.
func (t *trial) expectStatus(i int, want string) error {
	return t.Await(nemesis.RecoverMax, func() error {
		out, _ := exec.Command(t.Program(i), "status", "--addr", t.Addr(i, framework.ClientPort)).CombinedOutput() // The text says more than the exit code.
		if !strings.Contains(string(out), want) {
			return fmt.Errorf("the status lacks %q:\n%s", want, out)
		}
		return nil
	})
}

func brokenLinks() (rows []impairment) {
	// A node that seemed down would lose its replicas during the fault.
	five := framework.ClusterConfig{Nodes: 5, Args: []string{"--node-dead-after-ms", "30000"}}
	for _, c := range []struct {
		name    string
		cluster framework.ClusterConfig
		links   func(nodes []int) []netns.Link // The meta leader is the first node, and the second leads a partition.
	}{
		{name: "a broken link at the meta leader", links: func(n []int) []netns.Link { return nemesis.Between(n[:1], n[1:2]) }},
		{name: "a one-way link from the meta leader", links: func(n []int) []netns.Link { return []netns.Link{{From: n[1], To: n[0]}} }},
		{name: "a one-way link to the meta leader", links: func(n []int) []netns.Link { return []netns.Link{{From: n[0], To: n[1]}} }},
		{name: "a broken link between other leaders", links: func(n []int) []netns.Link { return nemesis.Between(n[1:2], n[2:3]) }},
		{name: "a one-way link between other leaders", links: func(n []int) []netns.Link { return []netns.Link{{From: n[1], To: n[2]}} }},
		{"a bridge of five", five, nemesis.Bridge},
		{"a ring of five", five, nemesis.Ring},
		{"a star of five", five, func(n []int) []netns.Link { slices.Reverse(n); return nemesis.Star(n) }},
	} {
		rows = append(rows, impairment{name: c.name, cluster: c.cluster, outageMax: brokenLinkBound, inject: func(t *trial) error {
			meta, other := t.leaders()
			before := t.replicas()
			if err := t.Cut(c.links(append([]int{meta, other}, t.Others(meta, other)...))); err != nil {
				return err
			}
			t.watch(*holdFlag)
			// The balancer may move a replica for its load, but never a node's last one.
			after := t.replicas()
			for _, node := range slices.Concat(slices.Collect(maps.Values(before))...) {
				if !slices.Contains(slices.Concat(slices.Collect(maps.Values(after))...), node) {
					return fmt.Errorf("node %s has lost its replicas: they moved from %v to %v", node, before, after)
				}
			}
			return t.expectStatus(meta, "degraded")
		}})
	}
	return append(rows,
		impairment{name: "a flapping link", outageMax: brokenLinkBound, inject: func(t *trial) error {
			meta, other := t.leaders()
			_, err := t.alternate(4*time.Second, func() error { return t.Cut(nemesis.Between([]int{meta}, []int{other})) })
			return err
		}},
		impairment{name: "a broken link whose relays die", cluster: five, outageMax: brokenLinkBound, inject: killRelays})
}

// replicas returns the nodes of each partition.
func (t *trial) replicas() map[string][]string {
	all := map[string][]string{}
	for _, p := range t.Partitions() {
		all[p.ID] = p.Replicas
	}
	return all
}

// killRelays breaks a link, and kills each node that could be its relay in turn.
func killRelays(t *trial) error {
	meta, other := t.leaders()
	if err := t.Cut(nemesis.Between([]int{meta}, []int{other})); err != nil {
		return err
	}
	relays := t.Others(meta, other)
	t.excuse(relays...)
	period := *holdFlag / time.Duration(2*len(relays))
	for _, i := range relays {
		t.watch(period)
		t.Kill(i)
		t.watch(period)
		if err := t.Start(i); err != nil {
			return err
		}
	}
	return nil
}

// lostZones loses the zone whose nodes were the first to join.
func lostZones() (rows []impairment) {
	isolate := func(t *trial, zone []int) error { return t.Cut(nemesis.Between(zone, t.Others(zone...))) }
	for _, c := range []struct {
		name string
		lose func(t *trial, zone []int) error
	}{
		{"a zone is killed", func(t *trial, zone []int) error { t.Kill(zone...); return nil }},
		{"a zone is cut off", isolate},
		{"a zone is frozen", func(t *trial, zone []int) (err error) {
			for _, i := range zone {
				err = errors.Join(err, t.Signal(i, syscall.SIGSTOP))
			}
			return err
		}},
		{"a zone flaps", func(t *trial, zone []int) error {
			changes, err := t.alternate(5*time.Second, func() error { return isolate(t, zone) })
			return errors.Join(err, expectFewTransfers(changes))
		}},
	} {
		rows = append(rows, impairment{name: c.name, cluster: framework.ClusterConfig{Zones: strings.Split("a a a b b c c", " ")},
			prepare: func(t *trial) error { return t.expectStatus(0, "any one zone may be lost") },
			inject: func(t *trial) error {
				end := time.Now().Add(*holdFlag)
				t.excuse(t.Zone(0)...)
				err := c.lose(t, t.Zone(0))
				t.watch(time.Until(end))
				return err
			}})
	}
	return rows
}
