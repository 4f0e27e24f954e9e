package membership_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

// A node that was admitted without learning of it does not create a cluster when it restarts
// without --join. With --join it becomes a member.
func TestNoBootstrapAfterJoinRequest(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Nodes = append(c.Nodes, nil)
		openLosingJoinResponse(c)
		time.Sleep(2 * time.Second)
		c.Stop(1)
		c.Net.Heal()
		c.Net.CutBoth(clustertest.Address(0), clustertest.Address(1))
		alone := c.Config(1)
		alone.Join = nil
		c.OpenWith(1, alone)
		time.Sleep(5 * time.Second)
		if err := c.Nodes[1].Ready(); err == nil {
			t.Error("the node created its own cluster")
		}
		c.Stop(1)
		c.Net.Heal()
		c.Open(1)
		c.WaitReady(1)
		if a, b := c.Nodes[0].Stats().ClusterID, c.Nodes[1].Stats().ClusterID; a != b {
			t.Errorf("clusters %s and %s", a, b)
		}
	})
}

// afterJoin calls fn after each join request, and withholds the response.
type afterJoin struct {
	raftgroup.Network
	fn func()
}

func (n afterJoin) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if rpc.Kind(request[0]) != rpc.Join {
		return n.Network.Call(ctx, addr, request)
	}
	_, _ = n.Network.Call(ctx, addr, request)
	n.fn()
	<-ctx.Done()
	return nil, ctx.Err()
}

// openLosingJoinResponse opens node 1, and cuts the link from node 0 after its first join request.
func openLosingJoinResponse(c *clustertest.Cluster) {
	cfg := c.Config(1)
	cfg.Network = afterJoin{cfg.Network, sync.OnceFunc(func() { c.Net.Cut(clustertest.Address(0), clustertest.Address(1)) })}
	c.OpenWith(1, cfg)
}

// Creating a cluster is logged, because the node may be a member of another one whose disk was not
// mounted.
func TestNewClusterIsLogged(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		var log logtest.Buffer
		c.Nodes = append(c.Nodes, nil)
		cfg := c.Config(1)
		cfg.Join, cfg.Logger = nil, zerolog.New(&log)
		for range 2 {
			c.OpenWith(1, cfg)
			c.WaitReady(1)
			c.Stop(1)
		}
		if reported := strings.Count(log.String(), "created a new cluster"); reported != 1 {
			t.Errorf("logged %d times:\n%s", reported, log.String())
		}
	})
}

// A node that was admitted without learning of it accepts no meta log entries. If it joined another
// cluster later, the two logs would be mixed.
func TestNoMetaLogBeforeClusterIsKnown(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		former := c.Nodes[0].Stats().ClusterID
		c.Nodes = append(c.Nodes, nil)
		openLosingJoinResponse(c)
		time.Sleep(time.Second)
		if members := c.Nodes[0].Router().State().Members(); len(members) != 2 {
			t.Fatalf("the members are %v", members)
		}
		c.Net.Heal()
		time.Sleep(time.Second)
		c.Stop(1)
		c.Stop(0)
		cfg := c.Config(0)
		cfg.DataDir, cfg.RandomID = t.TempDir(), func() string { return fmt.Sprintf("%040x", 77) }
		c.OpenWith(0, cfg)
		c.WaitReady(0)
		c.Open(1)
		c.WaitReady(1)
		if a, b := c.Nodes[0].Stats().ClusterID, c.Nodes[1].Stats().ClusterID; a != b || a == former {
			t.Errorf("clusters %s and %s, and before that %s", a, b, former)
		}
	})
}
