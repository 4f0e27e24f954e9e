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
	balanceTimeout    = 5 * time.Minute
	balancePoll       = 250 * time.Millisecond
)

// Balance waits until every partition of a Kahuna cluster has its replicas, the leaders are even or
// together, and that layout has lasted for the given time.
func (i *Instance) Balance(ctx context.Context, stable time.Duration) (Layout, error) {
	return i.awaitLayout(ctx, stable, func(l Layout) bool { return l.balanced(len(i.Addrs)) || l.together(i.clusterSize()) })
}

// Placed waits until every partition of a Kahuna cluster has its replicas and a leader.
func (i *Instance) Placed(ctx context.Context) (Layout, error) {
	return i.awaitLayout(ctx, 0, func(Layout) bool { return true })
}

func (i *Instance) awaitLayout(ctx context.Context, stable time.Duration, even func(Layout) bool) (Layout, error) {
	ctx, cancel := context.WithTimeout(ctx, balanceTimeout)
	defer cancel()
	var last Layout
	var since time.Time
	for {
		l, err := i.Layout()
		if err == nil {
			err = l.checkPlaced(i.clusterSize())
		}
		if err != nil || !l.Equal(last) {
			last, since = l, time.Now()
		}
		if err == nil && time.Since(since) >= stable {
			if even(l) {
				return l, nil
			}
			err = fmt.Errorf("uneven %s", l)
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

// together reports whether each cluster has one leader, and so few nodes that the server keeps its leaders together.
func (l Layout) together(clusterSize int) bool {
	leaders := map[int]int{l.MetaLeader / clusterSize: l.MetaLeader} // By cluster.
	for _, p := range l.Partitions {
		if leader, known := leaders[p.Leader/clusterSize]; known && leader != p.Leader {
			return false
		}
		leaders[p.Leader/clusterSize] = p.Leader
	}
	return clusterSize <= replicationFactor
}

// Leaders returns the number of nodes that lead a partition.
func (l Layout) Leaders() int {
	leaders := map[int]bool{}
	for _, p := range l.Partitions {
		leaders[p.Leader] = true
	}
	delete(leaders, noLeader)
	return len(leaders)
}
