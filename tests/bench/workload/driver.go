package workload

import (
	"context"
	"fmt"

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

// NewDriver returns the driver for a system whose nodes answer at addrs. Workers are spread over
// them.
func NewDriver(name string, addrs []string) (Driver, error) {
	switch name {
	case system.Kahuna, system.Baseline:
		return newRESPDriver(addrs, kahunaDialect{}, Keys), nil
	case system.KahunaLeader:
		return atLeader{newRESPDriver(addrs, kahunaDialect{}, Keys)}, nil
	case system.KahunaTwo:
		return twoPartitions{newRESPDriver(addrs, kahunaDialect{}, Keys)}, nil
	case system.Redis:
		return newRESPDriver(addrs, redisDialect{}, Keys), nil
	case system.EtcdLeader:
		leader, err := etcdLeader(addrs)
		if err != nil {
			return nil, err
		}
		d, err := newEtcdDriver([]string{leader}, true)
		return etcdAtLeader{d}, err
	case system.Etcd, system.EtcdShared:
		return newEtcdDriver(addrs, name == system.Etcd)
	}
	return nil, fmt.Errorf("no driver for %q", name)
}

// etcdAtLeader drives system.EtcdLeader.
type etcdAtLeader struct{ Driver }

func (etcdAtLeader) Supports(w Workload) bool { return w.AtLeader() }

// atLeader drives system.KahunaLeader.
type atLeader struct{ *respDriver }

// Supports reports whether a goal compares the workload with etcd.
func (atLeader) Supports(w Workload) bool { return w.AtLeader() || w.ID == IDSetPiped }

func (d atLeader) Prepare(ctx context.Context) error {
	there, err := d.there()
	if err != nil {
		return err
	}
	return there.Prepare(ctx)
}

func (d atLeader) Worker(ctx context.Context, w Workload, n int) (load.Worker, error) {
	there, err := d.there()
	if err != nil {
		return nil, err
	}
	return there.Worker(ctx, w, n)
}

// there returns a driver for the leader of the only partition.
func (d atLeader) there() (*respDriver, error) {
	leader, err := d.leader()
	there := *d.respDriver
	there.addrs = []string{leader}
	return &there, err
}

// twoPartitions drives system.KahunaTwo, which takes part only where its second partition matters.
type twoPartitions struct{ *respDriver }

// Supports is true for transactions over both, and for the writes that their latency is compared
// with.
func (twoPartitions) Supports(w Workload) bool {
	return w.Kind == TxnTwoSlots || w.ID == IDSet || w.ID == IDSetOne
}

// NewKahunaDriver returns a Kahuna driver with the given number of keys. Prepare calls prepared
// with its progress.
func NewKahunaDriver(addrs []string, keys int, prepared func(done int)) Driver {
	d := newRESPDriver(addrs, kahunaDialect{}, keys)
	d.prepared = prepared
	return d
}

// Workers makes all workers of w; on an error those already made are closed.
func Workers(ctx context.Context, d Driver, w Workload) ([]load.Worker, error) {
	workers := make([]load.Worker, 0, w.Clients)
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
	return workers, nil
}
