package clustertest

import (
	"cmp"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// Cluster is a set of nodes in one process, connected by a simulated network.
type Cluster struct {
	Net   *simnet.Net
	Nodes []*node.Node // nil while a node is not running
	// Tune, if set, adjusts a node's configuration each time the node is opened.
	Tune func(i int, cfg *node.Config)
	// Moved has the peer address of each node that is not at its default Address. An entry may change while its node is stopped.
	Moved map[int]string
	// Version, if lowered before the first node opens, is the cluster's version until Finalize.
	Version op.ClusterVersion
	t       *testing.T
	dir     string
	parts   int

	heartbeat atomic.Int64 // the heartbeat timeout of the node that was opened last

	mu       sync.Mutex
	expected map[int]chan error // fatal errors that the test expects, by node
}

// New returns a cluster with no node open.
func New(t *testing.T, dir string, n, partitions int, seed uint64) *Cluster {
	return &Cluster{Net: simnet.New(seed), Version: op.Newest, Nodes: make([]*node.Node, n), Moved: map[int]string{},
		t: t, dir: dir, parts: partitions}
}

// Start opens n nodes. The first creates the cluster and the others join it. Start waits until all
// are ready and every partition is fully replicated.
func Start(t *testing.T, dir string, n, partitions int) *Cluster {
	t.Helper()
	c := New(t, dir, n, partitions, 1)
	c.OpenAll()
	return c
}

// OpenAll opens all nodes of a new cluster and waits as Start does.
func (c *Cluster) OpenAll() {
	c.t.Helper()
	for i := range c.Nodes {
		c.Open(i)
		c.WaitReady(i)
	}
	c.WaitPlaced()
}

// Address returns the default peer address of node i.
func Address(i int) string { return fmt.Sprintf("node:%d", i) }

// PeerAddress returns the address at which node i listens.
func (c *Cluster) PeerAddress(i int) string { return cmp.Or(c.Moved[i], Address(i)) }

// Misadvertise makes a node advertise an address at which it does not listen.
func Misadvertise(cfg *node.Config, addr string) { cfg.Network = misadvertised{cfg.Network, addr} }

type misadvertised struct {
	raftgroup.Network
	addr string
}

func (m misadvertised) LocalAddr() string { return m.addr }

// Config returns the configuration of node i.
func (c *Cluster) Config(i int) node.Config {
	cfg := Config(filepath.Join(c.dir, fmt.Sprint(i)), c.parts)
	made := 0
	cfg.RandomID = func() string { made++; return fmt.Sprintf("%02x%038x", i+1, made) }
	cfg.Network = c.Net.Node(c.PeerAddress(i))
	cfg.Name, cfg.ClientAddr, cfg.ClusterAddr = fmt.Sprint("n", i), fmt.Sprint("client:", i), fmt.Sprint("cluster:", i)
	cfg.Limits.DeadAfter = 30 * time.Second
	cfg.OnFatal = func(err error) { c.faulted(i, err) }
	cfg.VersionsBehind, cfg.ManualFinalize = int(op.Newest-c.Version), c.Version < op.Newest
	if i > 0 {
		cfg.Join = []string{Address(0)}
	}
	if c.Tune != nil {
		c.Tune(i, &cfg)
	}
	return cfg
}

// Expect returns a channel that receives the fatal error of node i. An unexpected fatal error fails
// the test.
func (c *Cluster) Expect(i int) <-chan error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expected == nil {
		c.expected = map[int]chan error{}
	}
	c.expected[i] = make(chan error, 1)
	return c.expected[i]
}

func (c *Cluster) faulted(i int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expected[i] == nil {
		c.t.Errorf("node %d: %v", i, err)
		return
	}
	c.expected[i] <- err
}

// Open starts or restarts node i.
func (c *Cluster) Open(i int) {
	c.t.Helper()
	c.OpenWith(i, c.Config(i))
}

// OpenWith opens a node with a configuration.
func (c *Cluster) OpenWith(i int, cfg node.Config) {
	c.t.Helper()
	n, err := node.Open(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.Nodes[i] = n
	c.heartbeat.Store(int64(cfg.Timing.HeartbeatTimeout))
	c.Net.Up(c.PeerAddress(i))
}

// Stop disconnects node i and then closes it.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	c.Net.Down(c.PeerAddress(i))
	Close(c.t, c.Nodes[i])
	c.Nodes[i] = nil
}

// Close stops all nodes.
func (c *Cluster) Close() {
	for i, n := range c.Nodes {
		if n != nil {
			c.Stop(i)
		}
	}
	c.Net.Close()
}

// Wait waits until ok returns nil, for a virtual minute or ten heartbeat timeouts, whichever is longer.
// Elections and new replicas wait for heartbeats.
func (c *Cluster) Wait(ok func() error) {
	c.t.Helper()
	var err error
	limit := max(time.Minute, 10*time.Duration(c.heartbeat.Load()))
	for range limit / (10 * time.Millisecond) {
		if err = ok(); err == nil {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.t.Fatalf("timed out: %v", err)
}

// WaitReady waits until node i is ready.
func (c *Cluster) WaitReady(i int) {
	c.t.Helper()
	c.Wait(func() error { return c.Nodes[i].Ready() })
}

// WaitPlaced waits until every partition has all its planned replicas.
func (c *Cluster) WaitPlaced() {
	c.t.Helper()
	c.Wait(func() error {
		for _, n := range c.Nodes {
			if n == nil {
				continue
			}
			if err := n.Router().State().Complete(); err != nil { // Stats includes this check, but costs far more.
				return err
			}
			if err := n.Stats().Placement; err != nil {
				return err
			}
		}
		return nil
	})
}

// Leader returns the node that leads a partition, or -1.
func (c *Cluster) Leader(id uint32) int {
	for i, n := range c.Nodes {
		if n != nil && n.Replica(id) != nil && n.Replica(id).Leads() {
			return i
		}
	}
	return -1
}

// AwaitLeader waits until a partition has a leader, and returns it.
func (c *Cluster) AwaitLeader(id uint32) (leader int) {
	c.t.Helper()
	c.Wait(func() error {
		if leader = c.Leader(id); leader < 0 {
			return fmt.Errorf("partition %d has no leader", id)
		}
		return nil
	})
	return leader
}

// Do runs operations on node i, and fails the test if one returns an error.
func (c *Cluster) Do(i int, ops ...op.Op) []op.Outcome {
	c.t.Helper()
	out := c.Nodes[i].Router().Do(c.t.Context(), ops)
	for k := range out {
		if out[k].Err != nil {
			c.t.Fatalf("node %d, %T: %v", i, ops[k], out[k].Err)
		}
	}
	return out
}
