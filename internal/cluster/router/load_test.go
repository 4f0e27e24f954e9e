package router_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/raftgroup/simnet"
)

var wholeGrid = flag.Bool("grid", false, "make TestLatencyUnderLoad log a grid of round trips and sync times")

// loadPoint is a cluster of three nodes, and the bound on its median latency under load as a multiple of a lone write's.
type loadPoint struct {
	roundTripMilli, syncMilli float64
	partitions                int
	ratioMax                  float64
}

// CPU time is free in virtual time, so a write under load is slower only because it waits for others.
func TestLatencyUnderLoad(t *testing.T) {
	longtest.SkipIfShort(t)
	points := []loadPoint{{0.7, 2, 1, 1.55}, {0.7, 2, 6, 1.75}, {2.5, 2, 6, 1.5}, {2.5, 5, 6, 2.3}, {20, 5, 6, 1.5}}
	if *wholeGrid {
		points = nil
		for _, roundTrip := range []float64{0.2, 0.7, 2.5, 20} {
			for _, sync := range []float64{0.1, 2, 5} {
				points = append(points, loadPoint{roundTrip, sync, 1, 0}, loadPoint{roundTrip, sync, 6, 0})
			}
		}
	}
	for _, p := range longtest.Pick(points[:1], points) {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := p.open(t, dir)
			defer c.Close()
			lone, loaded := medianWrite(c, 20, 150), medianWrite(c, 3000, 1500)
			t.Logf("%v: %.1f ms alone, %.1f ms under load, ratio %.2f", p, lone, loaded, loaded/lone)
			if p.ratioMax > 0 && loaded > p.ratioMax*lone {
				t.Errorf("%+v: the ratio exceeds its bound", p)
			}
		})
	}
}

func (p loadPoint) open(t *testing.T, dir string) *clustertest.Cluster {
	c := clustertest.New(t, dir, 3, p.partitions, 1)
	c.Tune = func(_ int, cfg *node.Config) {
		cfg.KeepLeaders, cfg.Log.SegmentBytes = true, 2<<20
		cfg.Log.Sync = func(*os.File) error {
			time.Sleep(time.Duration(p.syncMilli * (0.9 + 0.2*rand.Float64()) * 1e6))
			return nil
		}
	}
	c.Net.SetFaults(simnet.Faults{Latency: time.Duration(p.roundTripMilli / 2 * 1e6)})
	c.OpenAll()
	for id := range p.partitions + 1 {
		leader := c.Nodes[max(id-1, 0)%3].Identity().Node()
		c.Wait(func() error { return c.Nodes[0].Operator().Lead(t.Context(), uint32(id), leader) })
	}
	return c
}

// medianWrite sends n writes through all nodes, at random times and with a mean rate per second. It returns milliseconds.
func medianWrite(c *clustertest.Cluster, rate float64, n int) float64 {
	random, took := rand.New(rand.NewPCG(1, 2)), make([]time.Duration, n)
	var running sync.WaitGroup
	for i := range took {
		time.Sleep(time.Duration(random.ExpFloat64() / rate * 1e9))
		running.Go(func() {
			began := time.Now()
			c.Do(i%3, clustertest.Set(fmt.Sprint("key", i), "v"))
			took[i] = time.Since(began)
		})
	}
	running.Wait()
	slices.Sort(took)
	return took[n/2].Seconds() * 1e3
}
