package watch_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
)

// A watcher has a change of one partition when the writer on its node has the reply. A prefix over
// several partitions takes one more read, whose confirmation may wait for one that is in flight.
func TestDelayOfAWatcher(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	for _, c := range []struct {
		partitions int
		exact      bool
		later      time.Duration
	}{{1, false, 0}, {4, true, 0}, {4, false, 2 * roundTrip}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			clustertest.RunSteady(t, 3, c.partitions, func(t *testing.T, cluster *clustertest.Cluster) {
				cluster.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
				for i, n := range cluster.Nodes {
					since := clustertest.Now(t, n)
					for range 2 {
						var page op.Outcome
						received := make(chan time.Time, 1)
						query := &op.Changes{Space: op.SpaceKey, Prefix: []byte("key"), Since: since, Limit: 10, Exact: c.exact}
						n.Watch().AwaitChanges(t.Context(), query, nil, func(out op.Outcome) {
							page = out
							received <- time.Now()
						})
						time.Sleep(2 * time.Second)
						cluster.Do(i, clustertest.Set("key", "v"))
						replied := time.Now()
						if later := (<-received).Sub(replied); later > c.later+roundTrip/3 || len(page.Items) != 1 {
							t.Errorf("node %d has %d changes %v after the reply, want 1 after %v", i, len(page.Items), later, c.later)
						}
						since = page.TS
					}
				}
			})
		})
	}
}
