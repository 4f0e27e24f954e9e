package system

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"syscall"
	"time"

	"kahuna/tests/bench/cgroup"
)

// shutdownTimeout bounds a graceful shutdown.
const shutdownTimeout = time.Minute

// Signal sends a signal to node n.
func (i *Instance) Signal(n int, sig syscall.Signal) error { return i.processes[n].Signal(sig) }

// Restart shuts node n of a Kahuna cluster down gracefully, starts it again, and waits until it is ready. It asks the
// admin port, which answers even if clients have taken all connections. It does not support System.CappedDisks.
func (i *Instance) Restart(ctx context.Context, n int) error {
	if err := i.Signal(n, syscall.SIGTERM); err != nil {
		return err
	}
	if err := i.processes[n].WaitExit(shutdownTimeout); err != nil {
		return err
	}
	p, err := i.startProcess(n)
	if err != nil {
		return err
	}
	i.processes[n] = p
	return awaitReady(ctx, p, probeReadiness, i.Listen[n][i.System.metrics])
}

// CPUGroups moves each node into a new cgroup, and returns the groups. Stop removes them.
func (i *Instance) CPUGroups() ([]*cgroup.Group, error) {
	for n, pid := range i.PIDs() {
		g, err := cgroup.New(cgroup.Root, cgroup.CPU)
		if err != nil {
			return nil, err
		}
		i.cpuGroups = append(i.cpuGroups, g)
		if err := g.Attach(pid); err != nil {
			return nil, fmt.Errorf("move node %d into its cgroup: %w", n, err)
		}
	}
	return i.cpuGroups, nil
}

var leasesGauge = regexp.MustCompile(`(?m)^kahuna_leases (\S+)$`)

// LeaseLeader returns the Kahuna node whose partitions have the most leases. Like Restart, it asks the admin ports.
func (i *Instance) LeaseLeader(ctx context.Context) (int, error) {
	leases := make([]float64, len(i.Listen))
	for n, addrs := range i.Listen {
		metrics, err := httpGetWithin(ctx, "http://"+addrs[i.System.metrics]+"/metrics", callTimeout)
		if err != nil {
			return 0, fmt.Errorf("find the leader: %w", err)
		}
		leases[n], _ = sumSamples(leasesGauge, metrics)
	}
	most := slices.Max(leases)
	if most == 0 {
		return 0, errors.New("find the leader: no node reports a lease in the metric kahuna_leases")
	}
	return slices.Index(leases, most), nil
}
