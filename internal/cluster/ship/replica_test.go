package ship_test

import (
	"context"
	"errors"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/ship"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// The fast path must not return a rejection as the result.
func TestLocalReadWaitsForAnIntent(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		clustertest.Do(t, n, clustertest.Set("k", "old"))
		clustertest.Do(t, n, &op.Prepare{Ops: []op.Op{clustertest.Set("k", "new")}, Txn: clustertest.Now(t, n), Primary: op.Key([]byte("p"))})
		if out := n.Router().Do(t.Context(), []op.Op{clustertest.Get("k")})[0]; string(out.Value) != "old" {
			t.Errorf("behind an abandoned transaction, the read returned %+v", out)
		}
	})
}

// onFullDisk returns another shipper for the replicas of a node. Its disk is full.
func onFullDisk(t *testing.T, n *node.Node) *ship.Shipper {
	endpoint := rpc.New(nil, "other")
	r := router.New(t.Context(), router.DefaultConfig(), router.Deps{
		Table: n.Router().Table, Endpoint: endpoint, Timestamps: n.Router(),
		CheckDisk: func(op.Op) error { return router.ErrTryAgain },
	})
	return ship.New(r, endpoint)
}

func TestCommitAtTheLeader(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		key := []byte("k")
		for _, s := range []*ship.Shipper{onFullDisk(t, n), n.Shipper()} {
			res, err := s.Run(t.Context(), key, func(replica *partition.Replica) (op.Result, error) {
				latch, err := replica.Latches().Acquire(t.Context(), [][]byte{key}, false)
				if err != nil {
					return op.Result{}, err
				}
				return s.Commit(t.Context(), latch, &op.Effects{Versions: []op.ReadVersion{{Name: op.Key(key)}}}, nil)
			}, nil)
			if full := s != n.Shipper(); res.Done == full || errors.Is(err, router.ErrTryAgain) != full {
				t.Errorf("the disk is full: %v, and the commit returned %+v, %v", full, res, err)
			}
			if n.Replica(1).Latches().InUse() {
				t.Error("the commit has kept its latch")
			}
		}
	})
}

// The entry of a leader that has lost its quorum may still commit.
func TestCommitWithoutAQuorumIsUncertain(t *testing.T) {
	clustertest.Run(t, 2, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		latch, err := c.Nodes[leader].Replica(1).Latches().Acquire(t.Context(), [][]byte{[]byte("k")}, false)
		if err != nil {
			t.Fatal(err)
		}
		c.Net.Isolate(clustertest.Address(leader))
		if res, err := c.Nodes[leader].Shipper().Commit(t.Context(), latch, &op.Effects{}, nil); !errors.Is(err, partition.ErrUncertain) {
			t.Errorf("the commit returned %+v, %v", res, err)
		}
	})
}

// The sender runs a shipped transaction again after any error but ErrUncertain.
func TestErrorOfAShippedTransactionReachesTheSender(t *testing.T) {
	clustertest.Run(t, 2, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(fsm.Meta)
		here, there := c.Nodes[1-leader].Shipper(), c.Nodes[leader].Shipper()
		if here.LeadsMeta() || !there.LeadsMeta() {
			t.Error("the wrong node claims to lead the meta group")
		}
		for _, failure := range []error{partition.ErrUncertain, partition.ErrNotLeader} {
			there.Serve(func(context.Context, *partition.Replica, op.RequestID, []byte) (op.Result, error) {
				return op.Result{}, failure
			})
			lost := false
			_, err := here.ToMeta(t.Context(), func(op.RequestID) []byte { return nil }, func(op.RequestID) (op.Result, error) {
				lost = true
				return op.Result{}, partition.ErrUncertain
			})
			if !errors.Is(err, failure) || lost != (failure == partition.ErrUncertain) {
				t.Errorf("%q became %q, and lost is %v", failure, err, lost)
			}
		}
	})
}
