package system

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/clock"
)

const (
	replicationFactor = 3 // the server's default
	balanceTimeout    = 2 * time.Minute
	balancePoll       = 250 * time.Millisecond
)

// Balance waits until every partition of a Kahuna cluster has its replicas, no node leads more than
// its share, and that layout has lasted for the given time. The planner moves one leadership at a
// time and only if that helps, so it can stop short of an even layout. Balance then requests the
// remaining transfers.
func (i *Instance) Balance(ctx context.Context, stable time.Duration) (Layout, error) {
	ctx, cancel := context.WithTimeout(ctx, balanceTimeout)
	defer cancel()
	var last Layout
	var since time.Time
	for {
		l, err := i.Layout()
		if err == nil {
			err = l.checkPlaced(len(i.Addrs))
		}
		if err != nil || !l.Equal(last) {
			last, since = l, time.Now()
		}
		if err == nil && time.Since(since) >= stable {
			if l.balanced(len(i.Addrs)) {
				return l, nil
			}
			err = errors.Join(fmt.Errorf("uneven %s", l), i.transferLeaders(l))
			since = time.Now()
		}
		if exited := i.Exited(); exited != nil {
			return l, exited
		}
		if !clock.Pause(ctx, balancePoll) {
			return l, fmt.Errorf("wait for a balanced %s cluster: %w", i.System.Name, errors.Join(ctx.Err(), err))
		}
	}
}

// checkPlaced returns an error unless every partition has its replicas and a leader.
func (l Layout) checkPlaced(nodes int) error {
	if l.Pending != "" {
		return fmt.Errorf("placement is not complete: %s", l.Pending)
	}
	if l.MetaLeader == noLeader {
		return errors.New("the meta group has no leader")
	}
	for _, p := range l.Partitions {
		if want := min(nodes, replicationFactor); len(p.Replicas) != want {
			return fmt.Errorf("partition %d has %d replicas, want %d", p.ID, len(p.Replicas), want)
		}
		if p.Leader == noLeader {
			return fmt.Errorf("partition %d has no leader", p.ID)
		}
	}
	return nil
}

// share returns the most partitions that one node leads in a balanced cluster.
func (l Layout) share(nodes int) int { return (len(l.Partitions) + nodes - 1) / nodes }

// balanced reports whether no node leads more than its share. Every partition must have a leader.
func (l Layout) balanced(nodes int) bool {
	led := make([]int, nodes)
	for _, p := range l.Partitions {
		led[p.Leader]++
	}
	return slices.Max(led) <= l.share(nodes)
}

// transferLeaders requests the transfers that balance the layout.
func (i *Instance) transferLeaders(l Layout) error {
	leaders, ok := l.balancedLeaders(len(i.Addrs))
	if !ok {
		return errors.New("the replicas allow no even assignment of leaders")
	}
	var errs []error
	for n, p := range l.Partitions {
		if leaders[n] != p.Leader {
			_, err := call(i.Addrs[0], "PARTITION", "LEADER", fmt.Sprint(p.ID), nodeName(leaders[n]))
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// balancedLeaders returns a leader for each partition such that no node exceeds its share. It finds
// a bipartite matching by augmenting paths, and tries the current leaders first.
func (l Layout) balancedLeaders(nodes int) (leaders []int, ok bool) {
	leaders = slices.Repeat([]int{noLeader}, len(l.Partitions))
	led := make([]int, nodes)
	var assign func(p int, visited []bool) bool
	makeRoom := func(node int, visited []bool) bool {
		if led[node] < l.share(nodes) {
			led[node]++
			return true
		}
		for other, leader := range leaders {
			if leader == node && assign(other, visited) {
				return true
			}
		}
		return false
	}
	assign = func(p int, visited []bool) bool {
		for _, node := range append([]int{l.Partitions[p].Leader}, l.Partitions[p].Replicas...) {
			if visited[node] {
				continue
			}
			if visited[node] = true; makeRoom(node, visited) {
				leaders[p] = node
				return true
			}
		}
		return false
	}
	for p := range l.Partitions {
		if !assign(p, make([]bool, nodes)) {
			return nil, false
		}
	}
	return leaders, true
}
