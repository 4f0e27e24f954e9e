package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/recipe"
)

// IDs of the workloads of the kind Put. They differ only in the setup on which they run.
const (
	IDDiskOne   = "disk-1"
	IDDiskThree = "disk-3"
	IDLogOne    = "log-1"
	IDLogThree  = "log-3"
	IDZones     = "zones"
)

// ForWarmup returns the workload that warms a system up for w. Minutes of large writes in a closed loop would fill a
// simulated disk, so Put warms up with small values.
func (w Workload) ForWarmup() Workload {
	if w.Kind == Put {
		w.Kind = smallPut
	}
	return w
}

// putDriver writes through the sessions of package recipe, which exist for ZooKeeper too.
type putDriver struct {
	connect recipe.Connect
	cluster Cluster
}

// NewPutDriver returns the driver of the kind Put for the named system.
func NewPutDriver(name string, c Cluster) (Driver, error) {
	connect, err := connector(name, c.Addrs)
	return putDriver{connect, c}, err
}

func (d putDriver) Supports(w Workload) bool          { return w.Kind == Put }
func (d putDriver) Prepare(ctx context.Context) error { return prepareShares(ctx, d.prepareShare) }
func (d putDriver) Close() error                      { return nil }

// prepareShare creates the keys of loader n.
func (d putDriver) prepareShare(ctx context.Context, n int) error {
	s, err := d.connect(n, false)
	if err != nil {
		return err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	rng, keys := newRand(n), dataKeys(d.cluster.Keys)
	value := make([]byte, d.cluster.valueBytes())
	for i := n; i < keys.count; i += prepareConnections {
		key := keys.key(nil, i)
		fillValue(value, rng, key)
		if err := s.Create(string(key), string(value)); err != nil {
			return fmt.Errorf("create %s: %w", key, err)
		}
	}
	return nil
}

func (d putDriver) Worker(_ context.Context, w Workload, n int) (load.Worker, error) {
	s, err := d.connect(n, false)
	if err != nil {
		return nil, err
	}
	// This write also waits for clients that connect in the background.
	own := keySpace{fmt.Sprintf("warm:%d:", n), 1}
	if err := s.Create(string(own.key(nil, 0)), "0"); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if w.Kind == smallPut {
		return &putWorker{s, newRand(n), own, make([]byte, ValueBytes)}, nil
	}
	return &putWorker{s, newRand(n), dataKeys(d.cluster.Keys), make([]byte, d.cluster.valueBytes())}, nil
}

// putWorker overwrites random keys, and continues after a failed write.
type putWorker struct {
	recipe.Session
	rng   *rand.Rand
	keys  keySpace
	value []byte
}

func (w *putWorker) Do(t *load.Tally) error {
	key := w.keys.random(nil, w.rng)
	fillValue(w.value, w.rng, key)
	if err := w.Put(string(key), string(w.value)); err != nil {
		t.Wrong("%v", err)
	} else {
		t.Right()
	}
	return nil
}
