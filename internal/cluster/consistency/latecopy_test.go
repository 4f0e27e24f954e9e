package consistency_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

// discardHolder fails all discard requests, and keeps the last one.
type discardHolder struct {
	raftgroup.Network
	held *atomic.Pointer[[]byte]
}

func (n discardHolder) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if rpc.Kind(request[0]) != rpc.ChecksumDiscard {
		return n.Network.Call(ctx, addr, request)
	}
	n.held.Store(new(slices.Clone(request)))
	return nil, context.DeadlineExceeded
}

// The majority that the leader has verified says nothing about a group with another leader or other members.
func TestLateDiscardIsRefused(t *testing.T) {
	for name, test := range map[string]struct {
		meanwhile func(t *testing.T, c *clustertest.Cluster, leader, other int)
		rebuilds  uint64
	}{
		"the same group": {func(*testing.T, *clustertest.Cluster, int, int) {}, 1},
		"another leader": {meanwhile: func(t *testing.T, c *clustertest.Cluster, leader, other int) {
			if err := c.Nodes[leader].Operator().Lead(t.Context(), 1, c.Nodes[other].Stats().NodeID); err != nil {
				t.Fatal(err)
			}
		}},
		"other members": {meanwhile: func(_ *testing.T, c *clustertest.Cluster, _, other int) {
			c.EditReplicas(1, func(ids []string) []string {
				return slices.DeleteFunc(ids, func(id string) bool { return id == c.Nodes[other].Stats().NodeID })
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var held atomic.Pointer[[]byte]
			run(t, func(cfg *node.Config) { cfg.Network = discardHolder{cfg.Network, &held} }, func(t *testing.T, c *clustertest.Cluster) {
				c.Do(0, clustertest.Set("k", "v"))
				leader := c.AwaitLeader(1)
				bad := c.Nodes[(leader+1)%3]
				plant(t, bad, currentKey("k"), nil)
				expect(t, c.Nodes[leader], 1, consistency.Mismatch)
				before := bad.Replica(1).Group().Status()
				test.meanwhile(t, c, leader, (leader+2)%3)
				c.Wait(func() error {
					if now := bad.Replica(1).Group().Status(); test.rebuilds == 0 && now.Term == before.Term && slices.Equal(now.Peers, before.Peers) {
						return errors.New("the replica has not learned of the change")
					}
					return nil
				})
				_, err := bad.Endpoint().HandleCall(t.Context(), *held.Load())
				if got := bad.Stats().Consistency.Rebuilds; err != nil || got != test.rebuilds {
					t.Errorf("the node has discarded %d replicas, want %d: %v", got, test.rebuilds, err)
				}
			})
		})
	}
}
