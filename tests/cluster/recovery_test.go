package cluster

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/netns"
)

const (
	// recoveryWindow is the time for which TestRecovery observes a fault.
	recoveryWindow = 30 * time.Second
	// A write counts as normal if it succeeds within probeTimeout. One begins every probeInterval.
	probeTimeout  = 500 * time.Millisecond
	probeInterval = 50 * time.Millisecond
)

// recoveryFaults hit node 0 of the arguments, which is the leader. They return the nodes that must serve.
var recoveryFaults = []struct {
	name   string
	inject func(c *framework.Cluster, n []int) ([]int, error)
}{
	{"The leader is killed", func(c *framework.Cluster, n []int) ([]int, error) { c.Kill(n[0]); return n[1:], nil }},
	{"The leader is frozen", func(c *framework.Cluster, n []int) ([]int, error) { return n[1:], c.Signal(n[0], syscall.SIGSTOP) }},
	{"The leader's zone is cut off", func(c *framework.Cluster, n []int) ([]int, error) {
		return n[1:], c.Net.Cut(nemesis.Between(n[:1], n[1:]), 0)
	}},
	{"Syncs take 1 s at the leader", func(c *framework.Cluster, n []int) ([]int, error) { c.DelaySyncs(n[0], time.Second); return n[1:], nil }},
	{"A link of the leader breaks", func(c *framework.Cluster, n []int) ([]int, error) {
		return n, c.Net.Cut(nemesis.Between(n[:1], n[1:2]), 0)
	}},
	{"A link of the leader breaks in one direction", func(c *framework.Cluster, n []int) ([]int, error) {
		return n, c.Net.Cut([]netns.Link{{From: n[1], To: n[0]}}, 0)
	}},
	{"Nobody reads the logs, and the leader is killed", func(c *framework.Cluster, n []int) ([]int, error) {
		c.BlockLog(n[1])
		c.BlockLog(n[2])
		c.Kill(n[0])
		return n[1:], nil
	}},
}

// server is a system that TestRecovery measures.
type server struct {
	cluster framework.ClusterConfig
	leads   func(c *framework.Cluster, i int) bool
	write   func(c *framework.Cluster, i int, key string) error
}

// TestRecovery prints the table of docs/benchmarks.md. It asserts nothing about the times, which
// depend on the machine.
func TestRecovery(t *testing.T) {
	if *recoveryFlag == 0 {
		t.Skip("-recovery says how often to measure")
	}
	etcd := etcdProgram(t)
	table := "| Fault | Kahuna | etcd |\n|---|--:|--:|"
	for _, fault := range recoveryFaults {
		table += "\n| " + fault.name + " |"
		for _, s := range []server{kahunaServer(), etcdServer(etcd)} {
			var took []time.Duration
			for range *recoveryFlag {
				t.Run(fault.name, func(t *testing.T) { took = append(took, s.measure(t, fault.inject)) })
			}
			table += " " + formatMedian(took) + " |"
		}
	}
	t.Log("\n" + table)
}

func formatMedian(took []time.Duration) string {
	if len(took) == 0 {
		return ""
	}
	slices.Sort(took)
	switch median := took[len(took)/2]; {
	case median == 0:
		return "no slow write"
	case median < recoveryWindow-time.Second:
		return fmt.Sprintf("%.1f s", median.Seconds())
	}
	return fmt.Sprintf("over %.0f s", recoveryWindow.Seconds())
}

// measure returns the time from the fault until the last write that was not normal timed out.
func (s server) measure(t *testing.T, inject func(*framework.Cluster, []int) ([]int, error)) time.Duration {
	s.cluster.Nodes, s.cluster.Impairable = 3, true
	c := launchWith(t, s.cluster)
	time.Sleep(5 * time.Second) // The meta leader follows the leader of the partition.
	leader := slices.IndexFunc(c.Members(), func(i int) bool { return s.leads(c, i) })
	if leader < 0 {
		t.Fatal("no node leads")
	}
	serving, err := inject(c, append([]int{leader}, c.Others(leader)...))
	if err != nil {
		t.Fatal(err)
	}
	defer c.DelaySyncs(leader, 0)
	var probes sync.WaitGroup
	var mu sync.Mutex
	var last time.Duration
	for began := time.Now(); time.Since(began) < recoveryWindow; time.Sleep(probeInterval) {
		at := time.Since(began)
		for _, i := range serving {
			probes.Go(func() {
				if s.write(c, i, fmt.Sprint("probe.", i)) != nil {
					mu.Lock()
					defer mu.Unlock()
					last = max(last, at+probeTimeout)
				}
			})
		}
	}
	probes.Wait()
	t.Logf("recovered after %v", last.Round(time.Millisecond))
	return last
}

func kahunaServer() server {
	return server{
		cluster: framework.ClusterConfig{Zones: []string{"a", "b", "c"}},
		leads:   func(c *framework.Cluster, i int) bool { return c.Leaders()["1"] == i },
		write: func(c *framework.Cluster, i int, key string) error {
			_, err := c.Do(i, probeTimeout, "SET", key, "v")
			return err
		},
	}
}
