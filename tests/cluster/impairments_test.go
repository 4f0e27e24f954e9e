package cluster

import (
	"errors"
	"fmt"
	"maps"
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

// kernelFaults depend on TCP, signals or a file system. TestImpairments of package daemon has the other disks, links
// and zones, in virtual time.
func kernelFaults() []impairment {
	withDisks := framework.ClusterConfig{DiskBytes: 640 << 20, Args: []string{"--disk-reserve-bytes", fmt.Sprint(nemesis.Reserve)}}
	breakLink := func(links func(meta, other int) []netns.Link) func(*trial) error {
		return func(t *trial) error {
			meta, other := t.leaders()
			if err := t.Cut(links(meta, other)); err != nil {
				return err
			}
			t.watch(*holdFlag)
			return t.expectStatus(meta, "degraded")
		}
	}
	both := func(meta, other int) []netns.Link { return nemesis.Between([]int{meta}, []int{other}) }
	return []impairment{
		{name: "a slow disk and a full one", cluster: withDisks, inject: func(t *trial) error {
			meta, other := t.leaders()
			t.DelaySyncs(meta, time.Second)
			return errors.Join(t.FillDisk(other, nemesis.Reserve/2), t.expectLeadersOn(t.Others(meta, other)...))
		}},
		{name: "a broken link at the meta leader", outageMax: brokenLinkBound, inject: breakLink(both)},
		{name: "a one-way link from the meta leader", outageMax: brokenLinkBound,
			inject: breakLink(func(meta, other int) []netns.Link { return []netns.Link{{From: other, To: meta}} })},
		{name: "a flapping link", outageMax: brokenLinkBound, inject: func(t *trial) error {
			links := both(t.leaders())
			return t.alternate(4*time.Second, func() error { return t.Cut(links) })
		}},
		{name: "a zone is frozen", cluster: framework.ClusterConfig{Zones: strings.Split("a a a b b c c", " ")},
			prepare: func(t *trial) error { return t.expectStatus(0, "any one zone may be lost") },
			inject: func(t *trial) (err error) {
				t.excuse(t.Zone(0)...)
				for _, i := range t.Zone(0) {
					err = errors.Join(err, t.Signal(i, syscall.SIGSTOP))
				}
				t.watch(*holdFlag)
				return err
			}},
	}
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

// replicas returns the nodes of each partition.
func (t *trial) replicas() map[string][]string {
	all := map[string][]string{}
	for _, p := range t.Partitions() {
		all[p.ID] = p.Replicas
	}
	return all
}
