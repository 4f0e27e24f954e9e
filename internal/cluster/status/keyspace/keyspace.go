// Package keyspace counts the keys of the cluster for INFO.
//
// Every replica has counters for its range (see fsm.KeyCounts). A node collects them from all
// nodes and adds up the most recent of each range, which is normally the leader's. The totals need
// no leader and no quorum; without them they can lag.
package keyspace

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

const (
	// countTimeout bounds the wait for a pass over the expiry index, which then continues in the
	// background. A replica needs one after it is opened, split, merged or restored.
	countTimeout = 2 * time.Second
	// freshTimeout bounds the wait for a peer whose counts can only be more recent than those at
	// hand. A follower of an idle partition applies the last write up to a second late.
	freshTimeout = 100 * time.Millisecond
	// peerTimeout bounds the wait for a missing range. The peer may itself wait for countTimeout.
	peerTimeout = countTimeout + 500*time.Millisecond
)

// Totals describes a set of keys by database. It includes expired keys that are not deleted yet.
type Totals [op.Databases]fsm.DatabaseCounts

// countsRPC returns one element for each initialised replica of a node.
// Late copy: it only reads.
var countsRPC = rpc.NewMethod[rpc.Empty, []fsm.KeyCounts](rpc.KeyCounts)

func init() {
	codec.Register(func(w *codec.Wire, all *[op.Databases]fsm.DatabaseCounts) {
		for db := range all {
			codec.Uint(w, &all[db].Keys)
			codec.Uint(w, &all[db].Expiring)
			codec.Uint(w, &all[db].MeanExpiry)
		}
	})
}

// Deps is what a Counter needs from the rest of the node.
type Deps struct {
	Peers    rpc.Peers
	Store    *storage.Store
	Replicas func() []*partition.Replica
}

// Counter returns key totals. It is safe for concurrent use.
type Counter struct {
	deps     Deps
	requests chan chan struct{} // Run closes each channel after a pass over the expiry index.
}

// New returns a Counter and registers its RPC handler. The caller must call Run.
func New(deps Deps) *Counter {
	c := &Counter{deps: deps, requests: make(chan chan struct{})}
	countsRPC.Handle(deps.Peers.Endpoint, func(ctx context.Context, _ rpc.Empty) ([]fsm.KeyCounts, error) {
		return c.local(ctx, false), nil
	})
	return c
}

// Run counts expiry times on demand until ctx is done.
func (c *Counter) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-c.requests:
			// After an error the counts stay incomplete, and the next request tries again.
			_ = fsm.CountExpiries(ctx, c.deps.Store, c.machines(false))
			close(done)
		}
	}
}

// Led returns the totals of the partitions that this node leads.
func (c *Counter) Led(ctx context.Context) Totals {
	t, _ := total(c.local(ctx, true))
	return t
}

// Cluster returns the totals of the cluster. It omits a range of which no reachable node reports a
// replica.
func (c *Counter) Cluster(ctx context.Context) Totals {
	all := c.local(ctx, false)
	for counts := range countsRPC.Broadcast(ctx, c.deps.Peers, freshTimeout, rpc.Empty{}) {
		all = append(all, counts...)
	}
	t, covered := total(all)
	if covered {
		return t
	}
	for counts := range countsRPC.Broadcast(ctx, c.deps.Peers, peerTimeout, rpc.Empty{}) {
		all = append(all, counts...)
		t, covered = total(all)
		if covered {
			break
		}
	}
	return t
}

func (c *Counter) machines(ledOnly bool) (all []*fsm.Machine) {
	for _, r := range c.deps.Replicas() {
		if r.ID() != fsm.Meta && r.Machine().Initialized() && (!ledOnly || r.Leads()) {
			all = append(all, r.Machine())
		}
	}
	return all
}

// local returns the counts of this node's replicas.
func (c *Counter) local(ctx context.Context, ledOnly bool) (all []fsm.KeyCounts) {
	if slices.ContainsFunc(c.machines(ledOnly), func(m *fsm.Machine) bool { return !fsm.ExpiriesCounted(m) }) {
		c.awaitCount(ctx)
	}
	for _, m := range c.machines(ledOnly) {
		if counts, err := fsm.CountKeys(m); err == nil {
			all = append(all, counts)
		}
	}
	return all
}

func (c *Counter) awaitCount(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case c.requests <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// total adds up disjoint ranges and reports whether they cover the key space with complete counts.
// Ranges overlap if they come from several replicas of a partition, or from both sides of a split
// or merge. Of those that start at the same position, total prefers the later epoch, then complete
// counts, then the later applied index. It reorders all.
func total(all []fsm.KeyCounts) (t Totals, covered bool) {
	slices.SortStableFunc(all, func(a, b fsm.KeyCounts) int {
		order := cmp.Or(fsm.Compare(a.From, b.From), cmp.Compare(b.Epoch, a.Epoch))
		switch {
		case order != 0 || a.Complete == b.Complete:
			return cmp.Or(order, cmp.Compare(b.Index, a.Index))
		case a.Complete:
			return -1
		}
		return 1
	})
	var next op.Position
	var expirySums [op.Databases]float64
	covered = true
	for _, c := range all {
		order := fsm.Compare(c.From, next)
		if order < 0 {
			continue
		}
		covered = covered && order == 0 && c.Complete
		for db, d := range c.Databases {
			sum, expiring := &t[db], min(d.Expiring, d.Keys) // The two counters are not read atomically.
			sum.Keys, sum.Expiring = sum.Keys+d.Keys, sum.Expiring+expiring
			expirySums[db] += float64(expiring) * float64(d.MeanExpiry)
			if sum.Expiring > 0 {
				sum.MeanExpiry = int64(math.Round(expirySums[db] / float64(sum.Expiring)))
			}
		}
		next = c.To
		if fsm.IsEnd(next) {
			return t, covered
		}
	}
	return t, false
}
