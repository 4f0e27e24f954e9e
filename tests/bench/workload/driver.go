package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/system"
)

// Driver makes workers for one running system.
type Driver interface {
	// Prepare writes the keys that Get reads.
	Prepare(ctx context.Context) error
	// Supports reports whether the system can do the workload at all.
	Supports(w Workload) bool
	// Worker makes worker number n of w, connected and set up. The caller closes it.
	Worker(ctx context.Context, w Workload, n int) (load.Worker, error)
	// Close releases what the workers share.
	Close() error
}

// Cluster describes the running servers of a system.
type Cluster struct {
	Addrs []string // for clients, one per node
	Keys  int      // the number of keys that Prepare writes and the workloads use
	// ValueBytes is the size of the values of those keys. 0 means the default.
	ValueBytes int
	// Clusters is the number of independent clusters of consecutive nodes. 0 means one.
	Clusters int
	// Leader returns the address of Kahuna's leader. The driver of a system with all clients at the
	// leader calls it for each connection.
	Leader func() string
}

// NewDriver returns the driver for the named system.
func NewDriver(name string, c Cluster) (Driver, error) {
	switch name {
	case system.Kahuna, system.Baseline:
		return copies{newRESPDriver(c, kahunaDialect{}), c}, nil
	case system.KahunaRouted, system.BaselineRouted:
		return copies{newRoutedDriver(c), c}, nil
	case system.KahunaLeader, system.BaselineLeader:
		d := newRESPDriver(c, kahunaDialect{})
		d.addr = func(int) string { return c.Leader() }
		return d, nil
	case system.Redis:
		return newRESPDriver(c, redisDialect{}), nil
	case system.EtcdLeader:
		leader, err := EtcdLeader(c.Addrs)
		if err != nil {
			return nil, err
		}
		c.Addrs = []string{leader}
		return newEtcdDriver(c, true)
	case system.Etcd, system.EtcdShared:
		return newEtcdDriver(c, name == system.Etcd)
	}
	return nil, fmt.Errorf("no driver for %q", name)
}

func (c Cluster) valueBytes() int { return cmp.Or(c.ValueBytes, ValueBytes) }

// addrsByCluster returns the addresses of each independent cluster.
func (c Cluster) addrsByCluster() [][]string {
	return slices.Collect(slices.Chunk(c.Addrs, len(c.Addrs)/max(1, c.Clusters)))
}

// copies drives one or more independent clusters of Kahuna. Each of them gets all keys.
type copies struct {
	Driver
	cluster Cluster
}

func (d copies) Prepare(ctx context.Context) error {
	for _, addrs := range d.cluster.addrsByCluster() {
		one := d.cluster
		one.Addrs = addrs
		if err := newRESPDriver(one, kahunaDialect{}).Prepare(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Workers makes all workers of the workloads; on an error those already made are closed.
func Workers(ctx context.Context, d Driver, workloads ...Workload) (workers []load.Worker, err error) {
	for _, w := range workloads {
		for n := range w.Clients {
			one, err := d.Worker(ctx, w, n)
			if err != nil {
				for _, made := range workers {
					_ = made.Close() // the first error is more useful
				}
				return nil, fmt.Errorf("set up worker %d of %s: %w", n, w.ID, err)
			}
			workers = append(workers, one)
		}
	}
	return workers, nil
}
