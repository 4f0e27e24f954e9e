package daemon

import (
	"context"
	"sync/atomic"
	"testing"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// interruption describes how a call ends without a response.
type interruption struct {
	kind      rpc.Kind
	delivered bool   // the request reaches the leader
	meanwhile func() // runs before the caller learns that the call has failed
}

// interruptingNetwork interrupts the next call of one kind.
type interruptingNetwork struct {
	raftgroup.Network
	next *atomic.Pointer[interruption]
}

func (n interruptingNetwork) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	i := n.next.Load()
	if i == nil || rpc.Kind(request[0]) != i.kind || !n.next.CompareAndSwap(i, nil) {
		return n.Network.Call(ctx, addr, request)
	}
	if i.delivered {
		_, _ = n.Network.Call(ctx, addr, request) // The response is lost.
	}
	i.meanwhile()
	return nil, context.Canceled
}

// A forwarded write gets its reply and takes effect once, even if its call is interrupted and the
// partition is merged away before the next attempt.
func TestInterruptedWriteSurvivesAMerge(t *testing.T) {
	cfg := config.Default()
	cfg.Partitions = 1
	simulate(t, cfg, 0, func(s *simulated) {
		var next atomic.Pointer[interruption]
		for i := range 3 {
			if i == 2 {
				s.tune = func(_ int, c *node.Config) { c.Network = interruptingNetwork{c.Network, &next} }
			}
			s.start(i)
			s.WaitReady(i)
		}
		s.WaitPlaced()
		c := s.dial(2)
		defer c.Close()
		for _, test := range []struct {
			kind               rpc.Kind
			line, reply, value string
		}{
			{rpc.Write, "FLUSHALL", "OK", "nil"},
			{rpc.Write, "INCR a", "2", "2"},
			{rpc.RunAtLeader, `EVAL "return redis.call('incr', 'a') * 10" 1 a`, "20", "2"},
		} {
			for _, delivered := range []bool{true, false} {
				right := s.Split(0, 1, &op.Position{Slot: 8000})
				s.lead(right, 1)
				c.do("SET a 1")
				next.Store(&interruption{test.kind, delivered, func() { s.Merge(0, 1, right) }})
				c.want(test.reply, test.line)
				c.want(test.value, "GET a")
				if next.Load() != nil {
					s.t.Fatalf("%s was not forwarded", test.line)
				}
			}
		}
	})
}
