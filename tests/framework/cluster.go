package framework

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kahuna/tests/framework/netns"
	"kahuna/tests/framework/trap"
)

// The ports of a cluster node. They are the same in every namespace.
const (
	ClientPort, ClusterPort, PeerPort, AdminPort = 6379, 6380, 6381, 6382

	// SentinelPort is open with ClusterConfig.Sentinel.
	SentinelPort = 26379
)

// PlaceMax bounds how long a new cluster may take to place all replicas.
const PlaceMax = 5 * time.Minute

// ClusterConfig describes a cluster.
type ClusterConfig struct {
	Nodes int
	// Spare is the number of extra node slots. A spare node joins when it is started.
	Spare int
	// Program is the path of the binary.
	Program string
	Args    []string
	// ProgramArgs holds flags that only some binaries accept, by the path of the binary.
	ProgramArgs map[string][]string
	// Dir holds all data. If it is empty, the data goes to a memory file system if there is enough
	// free memory, and else to the temporary directory.
	Dir string
	// DiskBytes is the size of each node's own Disk. Zero means a plain directory.
	DiskBytes int64
	// Clocks reports that Program was built by package skew, so its wall clock can be set.
	Clocks bool
	// Traps reports that the binaries of this tree have the hooks of package trap.
	Traps bool
	// DistanceMilli, if it is positive, delays the packets between nodes; see netns.Net.SetDistance.
	DistanceMilli int
	// Impairable lets a test delay a node's syncs and block its log.
	Impairable bool
	// Sentinel makes the nodes answer as Sentinels.
	Sentinel bool
	// Zones holds the zone of each node, if the nodes have zones.
	Zones []string
	// Foreign, if not nil, runs another server than Kahuna, for a comparison.
	Foreign *Foreign
	// Stopping, if not nil, aborts all waits when it is closed.
	Stopping <-chan struct{}
}

// Foreign describes the cluster of another server.
type Foreign struct {
	// Args returns the arguments of node i.
	Args func(c *Cluster, i int) []string
	// Ready returns nil once the cluster serves.
	Ready func(c *Cluster) error
}

// ErrStopping is returned by a wait that ClusterConfig.Stopping aborted.
var ErrStopping = errors.New("stopped")

// Cluster is a set of node processes. It is not safe for concurrent use.
type Cluster struct {
	Net *netns.Net
	// LeaderChanges counts the leader changes that Leaders has observed.
	LeaderChanges int

	cfg     ClusterConfig
	dir     string
	shared  bool // dir is bind-mounted onto itself
	nodes   []*node
	leaders map[string]int // last observed leader, by partition id
}

// NewCluster creates a network, starts the nodes and waits until all replicas are placed. The error
// wraps netns.ErrNone or ErrNoLoop if the machine or the user lacks a prerequisite.
func NewCluster(o ClusterConfig) (*Cluster, error) {
	net, err := netns.New(o.Nodes + o.Spare)
	if err != nil {
		return nil, err
	}
	removeOrphans()
	c := &Cluster{Net: net, cfg: o, leaders: map[string]int{}}
	if err := c.make(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	ready := c.Placed
	if o.Foreign != nil {
		ready = func() error { return o.Foreign.Ready(c) }
	}
	if err := c.Await(PlaceMax, ready); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, c.Logs()), c.Close())
	}
	return c, nil
}

func (c *Cluster) make() (err error) {
	if c.cfg.DistanceMilli > 0 {
		if err := c.Net.SetDistance(c.cfg.DistanceMilli); err != nil {
			return err
		}
	}
	if c.dir, err = os.MkdirTemp(c.cfg.parentDir(), fmt.Sprintf("%s%d-", dirPrefix, os.Getpid())); err != nil {
		return err
	}
	if err := os.WriteFile(c.secret(), []byte("a secret that only tests know\n"), 0o600); err != nil {
		return err
	}
	if c.cfg.DiskBytes > 0 {
		if err := Share(c.dir); err != nil {
			return err
		}
		c.shared = true
	}
	for i := range c.cfg.Nodes + c.cfg.Spare {
		if err := c.add(i); err != nil {
			return err
		}
	}
	for i := range c.cfg.Nodes {
		if err := c.Start(i); err != nil {
			return err
		}
		// The order of joining decides where the first replicas lie.
		if c.cfg.Zones != nil {
			if err := c.Await(PlaceMax, c.Placed); err != nil {
				return err
			}
		}
	}
	return nil
}

// add creates the directory and disk of node i.
func (c *Cluster) add(i int) error {
	n := &node{dir: filepath.Join(c.dir, Name(i)), program: c.cfg.Program}
	c.nodes = append(c.nodes, n)
	if err := os.Mkdir(n.dir, 0o700); err != nil || c.cfg.DiskBytes == 0 {
		return err
	}
	disk, err := NewDisk(n.dir, c.cfg.DiskBytes)
	if err != nil {
		return err
	}
	n.disk = disk
	return nil
}

const dirPrefix = "kahuna-cluster-nodes-"

// Close kills all nodes and removes their network, disks and files. It fails if a node has ever violated an
// invariant, because a fault that kills the node or allows it to exit would hide that.
func (c *Cluster) Close() error {
	c.thawAll()
	for i := range c.nodes {
		c.Kill(i)
	}
	c.Net.Close()
	var errs []error
	for i, n := range c.nodes {
		if n.log != nil {
			n.log.close()
		}
		errs = append(errs, loggedViolation(c.LogFile(i)))
		if n.disk != nil {
			errs = append(errs, n.disk.Close())
		}
	}
	if c.shared {
		errs = append(errs, Unmount(c.dir))
	}
	if c.dir != "" {
		errs = append(errs, os.RemoveAll(c.dir))
	}
	return errors.Join(errs...)
}

func (c *Cluster) secret() string { return filepath.Join(c.dir, "secret") }

// Traps returns the directory of the cluster's traps, or "" without ClusterConfig.Traps.
func (c *Cluster) Traps() trap.Dir {
	if !c.cfg.Traps {
		return ""
	}
	return trap.Dir(c.dir)
}

// LogFile returns the path of node i's log.
func (c *Cluster) LogFile(i int) string { return filepath.Join(c.dir, Name(i)+".log") }

// DataDir returns node i's data directory.
func (c *Cluster) DataDir(i int) string {
	if d := c.nodes[i].disk; d != nil {
		return filepath.Join(d.Mount, "data")
	}
	return filepath.Join(c.nodes[i].dir, "data")
}

// Addr returns the address of one of node i's ports.
func (c *Cluster) Addr(i, port int) string { return fmt.Sprintf("%s:%d", c.Net.IP(i), port) }

// Name returns the name of node i.
func Name(i int) string { return fmt.Sprint("n", i) }

// Zone returns the nodes in the zone of node i, including i.
func (c *Cluster) Zone(i int) (all []int) {
	for k, zone := range c.cfg.Zones {
		if zone == c.cfg.Zones[i] {
			all = append(all, k)
		}
	}
	return all
}

// Size returns the number of node slots, including spares.
func (c *Cluster) Size() int { return len(c.nodes) }

// Members returns the nodes that belong to the cluster, running or not.
func (c *Cluster) Members() (all []int) { return c.Others() }

// Others returns the members except the given ones.
func (c *Cluster) Others(but ...int) (all []int) {
	for i, n := range c.nodes {
		if n.member && !slices.Contains(but, i) {
			all = append(all, i)
		}
	}
	return all
}

// Spare returns a slot that no member uses, if there is one.
func (c *Cluster) Spare() (int, bool) {
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return !n.member })
	return i, i >= 0
}

// Logs returns the last lines of each member's log.
func (c *Cluster) Logs() string {
	var b strings.Builder
	for _, i := range c.Members() {
		text, _ := os.ReadFile(c.LogFile(i))
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		fmt.Fprintf(&b, "node %d:\n%s\n", i, strings.Join(lines[max(0, len(lines)-15):], "\n"))
	}
	return b.String()
}
