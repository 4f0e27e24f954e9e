// Package clusterversion tracks the cluster version as one node knows it.
package clusterversion

import (
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
)

// Tracker holds the highest cluster version that a node has seen agreed. The cluster may already be
// at a higher version, but never at a lower one. A Tracker is safe for concurrent use.
type Tracker struct {
	version atomic.Uint32
	mu      sync.Mutex // serializes Raise
	reached [op.Newest + 1]chan struct{}
}

// New returns a Tracker at version v.
func New(v op.ClusterVersion) *Tracker {
	t := &Tracker{}
	for i := range t.reached {
		t.reached[i] = make(chan struct{})
	}
	close(t.reached[op.V1])
	t.Raise(v)
	return t
}

// Get returns the version. It costs one atomic load.
func (t *Tracker) Get() op.ClusterVersion { return op.ClusterVersion(t.version.Load()) }

// Reached returns a channel that is closed once Get returns at least v.
func (t *Tracker) Reached(v op.ClusterVersion) <-chan struct{} { return t.reached[v] }

// Raise raises the version to v. It ignores a lower version.
func (t *Tracker) Raise(v op.ClusterVersion) {
	if v <= t.Get() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for next := t.Get() + 1; next <= v; next++ {
		t.version.Store(uint32(next))
		close(t.reached[next])
	}
}
