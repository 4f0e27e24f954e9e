package tso_test

import (
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// A voter confirms the leader's term itself, and rejects timestamps of an older term on both
// attempts.
func TestTimestampsOfADeposedLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		meta := c.AwaitLeader(fsm.Meta)
		asking := c.Nodes[(meta+1)%3]
		term := asking.Replica(fsm.Meta).Group().Status().Term
		var said, asked atomic.Uint64
		other := rpc.New(c.Net.Node("elsewhere"), "deposed")
		other.Handle(rpc.Timestamps, func(_ context.Context, body []byte) ([]byte, error) {
			asked.Add(1)
			return binary.AppendUvarint(binary.AppendUvarint(nil, 77), said.Load()), nil
		})
		other.Serve()
		defer other.Close()
		said.Store(term - 1)
		if ts, err := asking.TSO().Fetch(t.Context(), "deposed", "elsewhere", 1); err == nil || asked.Load() != 2 {
			t.Fatal(ts, err, asked.Load())
		}
		said.Store(term)
		if ts, err := asking.TSO().Fetch(t.Context(), "deposed", "elsewhere", 1); err != nil || ts != 77 {
			t.Fatal(ts, err)
		}
	})
}

// A leader of an older version rejects the voter field, and the client repeats the request without
// it. A caller that is not a voter gets timestamps that a quorum has confirmed.
func TestTimestampsBetweenVersions(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		meta := c.AwaitLeader(fsm.Meta)
		asking := c.Nodes[(meta+1)%3]
		old := rpc.New(c.Net.Node("elsewhere"), "old")
		old.Handle(rpc.Timestamps, func(_ context.Context, body []byte) ([]byte, error) {
			if _, n := binary.Uvarint(body); n != len(body) {
				return nil, errors.New("malformed request")
			}
			return binary.AppendUvarint(nil, 88), nil
		})
		old.Serve()
		defer old.Close()
		if ts, err := asking.TSO().Fetch(t.Context(), "old", "elsewhere", 1); err != nil || ts != 88 {
			t.Fatal(ts, err)
		}
		for voter, more := range map[string]int{"": 0, "unknown": 0, asking.Stats().NodeID: 1} {
			answer, err := asking.TSO().Call(t.Context(), c.Nodes[meta].Stats().NodeID, append(binary.AppendUvarint(nil, 1), voter...))
			if err != nil {
				t.Fatal(voter, err)
			}
			if _, n := binary.Uvarint(answer); len(answer)-n != more {
				t.Fatalf("%q: % x", voter, answer)
			}
		}
	})
}
