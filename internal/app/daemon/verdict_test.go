package daemon

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/op"
)

// disks is a simulated cluster whose disks can be slow or full.
type disks struct {
	*simulated
	members []member
	free    []atomic.Uint64
}

func simulateDisks(t *testing.T, nodes int, test func(d *disks)) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 0, func(s *simulated) {
		d := &disks{s, make([]member, nodes), make([]atomic.Uint64, nodes)}
		s.tune = func(i int, c *node.Config) {
			d.free[i].Store(1000 * diskReserve)
			c.DiskReserveBytes, c.Log.Sync = diskReserve, d.members[i].sync
			c.DiskFree = func() (uint64, error) { return d.free[i].Load(), nil }
		}
		for i := range nodes {
			s.start(i)
			s.WaitReady(i)
		}
		s.WaitPlaced()
		defer d.setSyncTime(0)
		test(d)
	})
}

func (d *disks) setSyncTime(sync time.Duration) {
	for i := range d.members {
		d.members[i].syncTime.Store(int64(sync))
	}
}

// write keeps writing values of a size through node i until stop is called.
func (d *disks) write(i, bytes int) (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for clock.Pause(ctx, 20*time.Millisecond) {
			d.Nodes[i].Router().Do(ctx, []op.Op{clustertest.Set("k", strings.Repeat("v", bytes))})
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

// expectVerdict checks the cached report of each running node, which is also the source of its metrics.
func (d *disks) expectVerdict(verdict health.Verdict, tolerance int) {
	d.t.Helper()
	for i, s := range d.servers {
		if s == nil {
			continue
		}
		r := s.health.Cached()
		if inInfo := d.Nodes[i].Stats().FaultTolerance; r.Verdict != verdict || r.FaultTolerance != tolerance || inInfo != tolerance {
			d.t.Errorf("node %d reports %s (%s), with the tolerance %d, and %d in INFO; want %s with %d", i, r.Verdict, r.Reason, r.FaultTolerance, inInfo, verdict, tolerance)
		}
	}
}

func TestVerdictWithAFullDisk(t *testing.T) {
	longtest.SkipIfQuick(t)
	simulateDisks(t, 3, func(d *disks) {
		leader := d.AwaitLeader(1)
		full, other := (leader+1)%3, (leader+2)%3
		d.free[full].Store(1)
		time.Sleep(5 * time.Second)
		d.expectVerdict(health.Degraded, 0)
		if r := d.dial(leader).try(fmt.Sprint("NODE DRAIN n", other)); !strings.Contains(firstError(r[0]), "disk space") {
			t.Errorf("the drain of another node returns %s", plain(r[0]))
		}

		d.stop(other)
		stop := d.write(leader, 60<<10)
		defer stop()
		time.Sleep(20 * time.Second)
		for range 30 {
			d.expectVerdict(health.Unavailable, 0)
			time.Sleep(time.Second)
		}
		d.free[full].Store(1000 * diskReserve)
		time.Sleep(15 * time.Second)
		d.expectVerdict(health.Degraded, 0)
	})
}

func TestVerdictWithHungDisks(t *testing.T) {
	longtest.SkipIfQuick(t)
	for _, nodes := range []int{1, 3} {
		simulateDisks(t, nodes, func(d *disks) {
			stop := d.write(0, 1)
			defer stop()
			d.setSyncTime(hung)
			time.Sleep(20 * time.Second)
			d.expectVerdict(health.Unavailable, 0)
			d.setSyncTime(0)
			time.Sleep(90 * time.Second)
			d.expectVerdict(health.Healthy, nodes/2)
		})
	}
}

func TestIdleOrSlowClusterIsAvailable(t *testing.T) {
	simulateDisks(t, 3, func(d *disks) {
		time.Sleep(time.Minute)
		d.expectVerdict(health.Healthy, 1)
		stop := d.write(0, 1)
		defer stop()
		d.setSyncTime(time.Second)
		for range 60 {
			time.Sleep(time.Second)
			if r := d.servers[1].health.Cached(); r.Verdict == health.Unavailable {
				t.Fatal(r.Reason)
			}
		}
	})
}
