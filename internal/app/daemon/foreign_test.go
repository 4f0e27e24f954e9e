package daemon

import (
	"context"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/transport"
	"kahuna/raftgroup"
)

// slowForeign is a network in which a node of another cluster answers at foreignAddress after a delay.
type slowForeign struct {
	raftgroup.Network
	delay time.Duration
}

const foreignAddress = "foreign:1"

func (n slowForeign) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if addr != foreignAddress {
		return n.Network.Call(ctx, addr, request)
	}
	if !clock.Pause(ctx, n.delay) {
		return nil, ctx.Err()
	}
	return nil, transport.ErrRefused{Reason: "the nodes belong to different clusters"}
}

func TestLoneNodeAdmitsNoClientBeforeItsCheck(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		s.stop(0)
		s.tune = func(_ int, c *node.Config) {
			c.Join, c.Network = []string{foreignAddress}, slowForeign{c.Network, 900 * time.Millisecond}
		}
		s.start(0)
		k := s.servers[0]
		for range 100 {
			if k.Ready() == nil || k.handler.Load().Auth().KnowsUsers() {
				t.Fatal("the node admits clients")
			}
			time.Sleep(100 * time.Millisecond)
		}
		if len(k.failed) == 0 {
			t.Fatal("the node has not stopped")
		}
		if err := <-k.failed; exit.Code(err) != exit.Config || !strings.Contains(err.Error(), k.cfg.DataDir) {
			t.Errorf("the node stopped with %v", err)
		}
	})
}
