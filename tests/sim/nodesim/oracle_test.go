package nodesim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// oracleFaults are the faults of the requests for timestamps. They spare all other messages, so a partition
// keeps its quorum while its leader has no timestamps.
type oracleFaults struct {
	slow atomic.Bool // in both directions, so that timestamps are old when they arrive
	down atomic.Bool
}

const oracleDelayMax = 20 * time.Millisecond

// oracleNetwork is a node's network with the world's oracleFaults.
type oracleNetwork struct {
	raftgroup.Network
	w *world
}

func (n oracleNetwork) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if name := bundleName(request); name != "" {
		n.w.load.Count(name, 1)
	}
	switch kind := rpc.Kind(request[0]); {
	case !slices.Contains([]rpc.Kind{rpc.Timestamps, rpc.TimestampsUnconfirmed}, kind):
	case n.w.oracle.down.Load():
		n.w.load.Count("timestamp requests failed", 1)
		return nil, simnet.ErrReset
	case n.w.oracle.slow.Load():
		n.w.load.Count("timestamp requests delayed", 1)
		clock.Pause(ctx, rand.N(oracleDelayMax))
		defer clock.Pause(ctx, rand.N(oracleDelayMax))
	}
	return n.Network.Call(ctx, addr, request)
}
