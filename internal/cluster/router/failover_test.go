package router_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// Across repeated changes of leader, every write succeeds and takes effect once. Forwarded writes
// are resent with their request IDs, and a deposed leader resolves its in-doubt proposals.
func TestWritesSurviveLeaderChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, cut := range []bool{false, true} {
		t.Run(fmt.Sprint("cut off ", cut), func(t *testing.T) {
			clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) { changeLeaders(t, c, cut) })
		})
	}
}

func changeLeaders(t *testing.T, c *clustertest.Cluster, cut bool) {
	stop := make(chan struct{})
	ended := make(chan int, 3)
	for i := range 3 {
		go func() {
			done := 0
			for ; ; done++ {
				select {
				case <-stop:
					ended <- done
					return
				default:
				}
				out := c.Nodes[i].Router().Do(t.Context(), []op.Op{&op.Incr{Key: []byte(fmt.Sprint("count", i)), Delta: 1}})[0]
				if out.Err != nil || out.Int != int64(done+1) {
					t.Errorf("node %d, increment %d: %d, %v", i, done, out.Int, out.Err)
				}
				time.Sleep(20 * time.Millisecond)
			}
		}()
	}
	changes, last := 0, -1
	for range 8 {
		c.Wait(func() error {
			if c.Leader(1) < 0 {
				return errors.New("no leader")
			}
			return nil
		})
		leader := c.Leader(1)
		if leader != last {
			changes, last = changes+1, leader
		}
		if cut {
			c.Net.Isolate(clustertest.Address(leader))
			time.Sleep(400 * time.Millisecond)
			c.Net.Heal()
		} else if err := c.Nodes[leader].Operator().Lead(t.Context(), 1, c.Nodes[(leader+1)%3].Stats().NodeID); err != nil {
			t.Log(err)
		}
		time.Sleep(time.Second)
	}
	close(stop)
	total := 0
	for range 3 {
		total += <-ended
	}
	if changes < 4 || total < 40 {
		t.Errorf("the leader changed %d times, %d writes", changes, total)
	}
	t.Logf("%d changes of the leader, %d writes", changes, total)
}

// A write that reached no node is not uncertain, however long dialing blocks, and it returns within
// the timeout.
func TestUnsentWriteIsNotUncertain(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 4, 4, 3)
		var cut atomic.Bool
		c.Tune = func(i int, cfg *node.Config) {
			if i == 3 {
				cfg.Network = dialing{cfg.Network, &cut}
			}
		}
		c.OpenAll()
		defer c.Close()
		timeout := 5 * time.Second
		if d := c.Config(0).Router.Timeout; d > 0 {
			timeout = d
		}
		c.Net.Isolate(clustertest.Address(3))
		cut.Store(true)
		time.Sleep(20 * time.Second) // Let the requests in flight end.
		refused := 0
		for i := range 24 {
			began := time.Now()
			out := c.Nodes[3].Router().Do(t.Context(), []op.Op{clustertest.Set(fmt.Sprint("k", i), "v")})
			if took := time.Since(began); took > timeout+100*time.Millisecond {
				t.Errorf("k%d took %v", i, took)
			}
			switch err := out[0].Err; {
			case errors.Is(err, router.ErrClusterDown), errors.Is(err, router.ErrTryAgain):
				refused++
			default:
				t.Errorf("k%d: %v", i, err)
			}
		}
		if refused == 0 {
			t.Error("nothing was refused")
		}
	})
}

// dialing is a network in which, while it is cut, calls block until their deadline, as TCP dials
// do.
type dialing struct {
	raftgroup.Network
	cut *atomic.Bool
}

func (d dialing) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if !d.cut.Load() || addr == d.LocalAddr() {
		return d.Network.Call(ctx, addr, request)
	}
	ctx, cancel := raftgroup.UntilSendDeadline(ctx)
	defer cancel()
	<-ctx.Done()
	return nil, fmt.Errorf("%w: %s: %w", raftgroup.ErrUnreachable, addr, ctx.Err())
}

func (d dialing) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	if d.cut.Load() {
		return nil, raftgroup.ErrUnreachable
	}
	return d.Network.Stream(ctx, addr, request, body)
}
