package membership_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/transport"
	"kahuna/raftgroup"
)

// withForeign is a network in which one address can belong to another cluster.
type withForeign struct {
	raftgroup.Network
	addr  *atomic.Value
	delay time.Duration // of its answers
}

func (n withForeign) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if addr == n.addr.Load() {
		if n.delay > 0 && !clock.Pause(ctx, n.delay) {
			return nil, ctx.Err()
		}
		return nil, transport.ErrRefused{Reason: "the nodes belong to different clusters; as release 1.1.0 says it"}
	}
	return n.Network.Call(ctx, addr, request)
}

func TestForeignClusterIsNoticed(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var foreign atomic.Value
		var log logtest.Buffer
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Tune = func(i int, cfg *node.Config) {
			if i == 1 {
				cfg.Join = append(cfg.Join, "listed:1")
				cfg.Network, cfg.Logger = withForeign{cfg.Network, &foreign, 0}, zerolog.New(&log).Level(zerolog.ErrorLevel)
			}
		}
		c.OpenAll()
		m := c.Nodes[1].Membership()
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		watching.Go(func() {
			if err := m.WatchForeign(ctx); err != nil {
				t.Errorf("a node with other members must stop: %v", err)
			}
		})

		// The last address is that of a member, which is not in the join list.
		for _, want := range [][]string{nil, {"listed:1"}, nil, {clustertest.Address(2)}} {
			log.Reset()
			foreign.Store(strings.Join(want, ""))
			time.Sleep(20 * time.Second)
			if got := m.Foreign(); !slices.Equal(got, want) || strings.Count(log.String(), "another cluster") != len(want) {
				t.Errorf("found %v, want %v; the log has:\n%s", got, want, log.String())
			}
		}
	})
}

// loneNode is the only member of a cluster. It has restarted with a join list, in which another cluster answers.
type loneNode struct {
	*clustertest.Cluster
	*membership.Manager
	foreign atomic.Value
	watch   func()     // starts WatchForeign
	stopped chan error // receives its result
}

func withLoneNode(t *testing.T, delay time.Duration, test func(*testing.T, *loneNode)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := &loneNode{Cluster: clustertest.New(t, dir, 2, 1, 1), stopped: make(chan error, 1)}
		defer n.Close()
		n.Open(0)
		n.WaitReady(0)
		n.Stop(0)
		n.foreign.Store("listed:1")
		n.Tune = func(i int, cfg *node.Config) {
			if i == 0 {
				cfg.Join, cfg.WatchesForeign = []string{clustertest.Address(0), "down:1", "listed:1"}, true
				cfg.Network = withForeign{cfg.Network, &n.foreign, delay}
			}
		}
		n.Open(0)
		n.WaitReady(0)
		n.Manager = n.Nodes[0].Membership()
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		n.watch = func() { watching.Go(func() { n.stopped <- n.WatchForeign(ctx) }) }
		test(t, n)
	})
}

func TestLoneNodeStopsBeforeItServes(t *testing.T) {
	withLoneNode(t, 900*time.Millisecond, func(t *testing.T, n *loneNode) {
		n.Open(1)
		n.watch()
		if err := <-n.stopped; err != membership.ForeignError("listed:1") {
			t.Errorf("the check returned %v", err)
		}
		time.Sleep(10 * time.Second)
		if members := n.Nodes[0].Router().State().Members(); !n.AwaitsJoinCheck() || len(members) > 1 {
			t.Errorf("the node has admitted clients or members: %v", members)
		}
	})
}

func TestLoneNodeStopsAfterALateAnswer(t *testing.T) {
	withLoneNode(t, 1100*time.Millisecond, func(t *testing.T, n *loneNode) {
		n.watch()
		time.Sleep(1050 * time.Millisecond)
		if n.AwaitsJoinCheck() {
			t.Error("the node still waits for the answer")
		}
		time.Sleep(10 * time.Second)
		if len(n.stopped) == 0 || <-n.stopped != membership.ForeignError("listed:1") {
			t.Error("the node has not stopped")
		}
	})
}

// The other node stops at its own first check.
func TestLoneNodeOutlastsABriefAnswer(t *testing.T) {
	withLoneNode(t, 0, func(t *testing.T, n *loneNode) {
		n.foreign.Store("")
		n.watch()
		for range 2 {
			time.Sleep(20 * time.Second)
			n.foreign.Store("listed:1")
			for len(n.Foreign()) == 0 && len(n.stopped) == 0 {
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(4 * time.Second)
			n.foreign.Store("")
		}
		n.Open(1)
		n.WaitReady(1)
		if len(n.stopped) > 0 {
			t.Errorf("the node has stopped: %v", <-n.stopped)
		}
	})
}
