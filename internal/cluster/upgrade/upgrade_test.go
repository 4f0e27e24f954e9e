package upgrade_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// interceptor passes a node's incoming calls to fn, which answers a call by returning a response.
type interceptor struct {
	raftgroup.Network
	raftgroup.NetworkHandler
	fn func(rpc.Kind) []byte
}

func (i *interceptor) Serve(h raftgroup.NetworkHandler) {
	i.NetworkHandler = h
	i.Network.Serve(i)
}

func (i *interceptor) HandleCall(ctx context.Context, request []byte) ([]byte, error) {
	if response := i.fn(rpc.Kind(request[0])); response != nil {
		return response, nil
	}
	return i.NetworkHandler.HandleCall(ctx, request)
}

// oldResponse returns the response of release 1.10.0 to BuildInfo or PinVersion.
func oldResponse(k rpc.Kind) []byte {
	if k == rpc.BuildInfo {
		build, _ := json.Marshal(upgrade.Build{Name: "1.10.0", MaxVersion: op.Oldest})
		return append([]byte{0}, build...)
	}
	return []byte("\x01its build supports only cluster version 10")
}

// cluster has three nodes at version 10. Node 2 responds as an old build to the methods that refuses selects.
type cluster struct {
	*clustertest.Cluster
	dir     string
	old     op.ClusterVersion // the version at which onOldCluster has created it
	refuses atomic.Pointer[func(rpc.Kind) bool]
}

func (c *cluster) refuse(fn func(rpc.Kind) bool) { c.refuses.Store(&fn) }

func none(rpc.Kind) bool       { return false }
func oldBuild(k rpc.Kind) bool { return k == rpc.BuildInfo || k == rpc.PinVersion }

// onCluster runs a test on a cluster whose node 2 starts as an old build. The nodes in manual have
// upgrade-finalize set to manual.
func onCluster(t *testing.T, manual map[int]bool, test func(t *testing.T, c *cluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Cluster: clustertest.New(t, dir, 4, 2, 1), dir: dir}
		defer c.Close()
		c.refuse(oldBuild)
		c.Version = op.Oldest
		c.Tune = func(i int, cfg *node.Config) {
			cfg.Build = "new"
			cfg.ManualFinalize = manual[i] || c.Nodes[2] == nil && i == 0
			if i == 2 {
				cfg.Network = &interceptor{Network: cfg.Network, fn: func(k rpc.Kind) []byte {
					if (*c.refuses.Load())(k) {
						return oldResponse(k)
					}
					return nil
				}}
			}
		}
		for i := range 3 {
			c.Open(i)
			c.WaitReady(i)
		}
		c.WaitPlaced()
		c.Stop(0) // It was manual only to keep the cluster at version 10 until node 2 had joined.
		c.Open(0)
		c.WaitReady(0)
		test(t, c)
	})
}

// pinned returns the cluster version that node i's data directory requires.
func (c *cluster) pinned(t *testing.T, i int) int {
	t.Helper()
	var file struct{ Format int }
	b, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprint(i), membership.IdentityFile))
	if err = errors.Join(err, json.Unmarshal(b, &file)); err != nil {
		t.Fatal(err)
	}
	return file.Format
}

// expectBlocked checks that the version rises neither by itself nor on request.
func (c *cluster) expectBlocked(t *testing.T, reason string) {
	t.Helper()
	time.Sleep(5 * time.Second)
	err := c.Nodes[1].Operator().Finalize(t.Context())
	if !errors.Is(err, operator.ErrRefused) || !strings.Contains(err.Error(), reason) {
		t.Fatalf("Finalize returned %v, want a refusal with %q", err, reason)
	}
	c.WaitVersion(op.Oldest)
}

func TestAutomaticFinalization(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		c.expectBlocked(t, "node n2 runs build 1.10.0")
		c.Stop(2)
		c.refuse(none)
		c.expectBlocked(t, "node n2 is unreachable")
		for i := range 3 {
			if got := c.pinned(t, i); got != op.Oldest.Number() {
				t.Errorf("node %d is pinned to version %d before all nodes are upgraded", i, got)
			}
		}
		c.Open(2)
		c.WaitVersion(op.Newest) // includes the idle partitions
		c.Open(3)
		c.WaitReady(3)
		for i := range 4 {
			if got := c.pinned(t, i); got != op.Newest.Number() {
				t.Errorf("node %d is pinned to version %d, want the newest", i, got)
			}
		}
	})
}

// A node reports the new build and is rolled back before it has pinned its data directory.
func TestRollbackDuringFinalization(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		c.refuse(func(k rpc.Kind) bool { return k == rpc.PinVersion })
		c.expectBlocked(t, "node n2 did not confirm")
		c.refuse(none)
		c.WaitVersion(op.Newest)
	})
}

// joinOld sends the join request of release 1.10.0 to node 0. The joining node is up only during that request.
func (c *cluster) joinOld(ctx context.Context) error {
	old := placement.Node{ID: fmt.Sprintf("%040x", 99), Name: "old", PeerAddr: "old:1"}
	e := rpc.New(c.Net.Node(old.PeerAddr), old.ID)
	defer c.Net.Down(old.PeerAddr)
	rpctest.Handle(e, rpc.DescribeNode, func(context.Context, []byte) ([]byte, error) { return json.Marshal(old) })
	e.Serve()
	request, _ := json.Marshal(struct {
		placement.Node
		MaxVersion op.ClusterVersion
	}{old, op.Oldest})
	_, err := rpctest.CallAddress(ctx, c.Nodes[1].Endpoint(), clustertest.Address(0), rpc.Join, request)
	return err
}

func TestOldBuildJoinsDuringFinalization(t *testing.T) {
	onCluster(t, map[int]bool{1: true}, func(t *testing.T, c *cluster) {
		c.refuse(func(k rpc.Kind) bool {
			if k == rpc.PinVersion {
				if err := c.joinOld(t.Context()); err != nil {
					t.Error(err)
				}
			}
			return false
		})
		c.expectBlocked(t, "node old is unreachable")
	})
}

func TestManualFinalization(t *testing.T) {
	onCluster(t, map[int]bool{2: true}, func(t *testing.T, c *cluster) {
		c.refuse(none)
		time.Sleep(10 * time.Second)
		c.WaitVersion(op.Oldest)
		for range 2 {
			if err := c.Nodes[1].Operator().Finalize(t.Context()); err != nil {
				t.Fatal(err)
			}
			for i, n := range c.Nodes[:3] {
				if got := n.Stats().ClusterVersion; got != op.Newest.Number() {
					t.Errorf("node %d reports version %d after Finalize has returned", i, got)
				}
			}
		}
		if err := c.joinOld(t.Context()); err == nil || !strings.Contains(err.Error(), "the cluster is at version "+op.Newest.String()) {
			t.Errorf("the join of an old build returned %v", err)
		}
		if got := c.Nodes[0].Stats().Nodes; got != 3 {
			t.Errorf("the cluster has %d members, want 3", got)
		}
	})
}

// setVersion performs the last step of a finalization.
func (c *cluster) setVersion(t *testing.T, v op.ClusterVersion) {
	c.Wait(func() error {
		return c.Nodes[0].Meta().UpdateState(t.Context(), func(s *placement.State) error { s.Version = v; return nil })
	})
	c.WaitVersion(v)
}

// A node that stops after it has pinned its data directory learns the version when it returns.
func TestNodeDownAtTheCommit(t *testing.T) {
	onCluster(t, map[int]bool{1: true}, func(t *testing.T, c *cluster) {
		if err := c.Nodes[2].Identity().Pin(op.Newest); err != nil {
			t.Fatal(err)
		}
		c.Stop(2)
		c.setVersion(t, op.Newest)
		c.refuse(none)
		c.Open(2)
		c.WaitVersion(op.Newest)
	})
}

func TestSingleNode(t *testing.T) {
	for behind := range op.Newest.Number() {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{Cluster: clustertest.New(t, dir, 1, 1, 1), dir: dir}
			defer c.Close()
			c.Tune = func(_ int, cfg *node.Config) { cfg.VersionsBehind, cfg.ManualFinalize = behind, behind == 0 }
			c.OpenAll()
			c.WaitVersion(op.Newest)
			if got := c.pinned(t, 0); got != op.Newest.Number() {
				t.Errorf("the node is pinned to version %d, want the newest", got)
			}
		})
	}
}
