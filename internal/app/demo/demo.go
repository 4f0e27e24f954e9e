// Package demo runs a cluster on one machine. Each node is a child process with its own loopback
// ports, data directory and log. A node that dies is restarted, and one that leaves the cluster is
// replaced. On exit the demo stops its processes by PID and removes the directory if it created it.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/async/taskgroup"
)

// Options configures the demo.
type Options struct {
	Binary  string   // run as `Binary server ...`
	Environ []string // the nodes' environment
	Nodes   int      // 1 to NodesMax; 0 means the number in Dir, or NodesDefault
	Dir     string   // empty means a temporary directory
	Port    int      // first port, with 4 per node; 0 picks free ports
	// Preferred has the client, cluster, peer and admin addresses whose ports the first node of a new cluster takes if
	// Port is 0 and all of them are free. It may be nil.
	Preferred []string
	Load      bool // run a small workload
	Sentinel  bool // give each node a Sentinel port
	Out       io.Writer
	Notices   io.Writer // gets a line when a node dies or restarts
}

// Limits and timeouts.
const (
	NodesMax     = 9
	NodesDefault = 3
	portsOfNode  = 4
	startTimeout = 2 * time.Minute       // until all nodes are ready and placed
	poll         = 50 * time.Millisecond // between checks of starting nodes
	restartAfter = 3 * time.Second       // long enough to observe the failover
	stopTimeout  = 20 * time.Second      // after SIGTERM, before SIGKILL
)

// ErrOptions wraps errors caused by invalid options.
var ErrOptions = errors.New("cannot start the demo")

// Run runs a cluster until ctx ends, and then returns nil.
func Run(ctx context.Context, o Options) (err error) {
	runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
	defer runtime.UnlockOSThread()
	if o.Nodes < 0 || o.Nodes > NodesMax {
		return fmt.Errorf("%w: --nodes is %d, must be 1 to %d", ErrOptions, o.Nodes, NodesMax)
	}
	c := &cluster{o: o, dir: o.Dir, processes: taskgroup.NewStopper(context.Background())}
	if c.dir == "" {
		c.dir, err = os.MkdirTemp("", "kahuna-demo-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(c.dir)) }()
	} else if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	defer c.processes.Stop()
	if err := c.start(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	c.printSummary(o.Out)
	var load sync.WaitGroup
	defer load.Wait()
	if o.Load {
		load.Go(func() { runLoad(ctx, c.addresses()) })
	}
	c.watch(ctx)
	return nil
}

// cluster is the set of nodes. It is used by one goroutine.
type cluster struct {
	o         Options
	dir       string
	nodes     []*node
	died      chan *node // nodes whose process has exited; buffered for all of them
	processes *taskgroup.Stopper
}

// start launches all nodes and waits until they are ready and all replicas are placed.
func (c *cluster) start(ctx context.Context) error {
	all, err := c.ports()
	if err != nil {
		return err
	}
	for i := range all {
		c.nodes = append(c.nodes, &node{number: i + 1, dir: filepath.Join(c.dir, fmt.Sprintf("node%d", i+1)), ports: all[i]})
	}
	if c.o.Sentinel {
		if err := c.chooseSentinelPorts(); err != nil {
			return err
		}
	}
	c.died = make(chan *node, len(c.nodes))
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("the cluster is not ready after %v; the nodes' logs are in %s", startTimeout, c.dir))
	defer cancel()
	for _, n := range c.nodes {
		if err := c.launch(n); err != nil {
			return err
		}
	}
	return c.awaitPlaced(ctx)
}

// awaitPlaced polls the nodes. It fails if one dies, unless that node had left the cluster in an
// earlier run, in which case it is replaced.
func (c *cluster) awaitPlaced(ctx context.Context) error {
	pending := func(n *node) bool { return !n.ready() || !n.placed(ctx, len(c.nodes)) }
	for slices.ContainsFunc(c.nodes, pending) {
		select {
		case <-time.After(poll):
		case n := <-c.died:
			if !n.left {
				return fmt.Errorf("node %d ended: %s", n.number, n.exitSummary())
			}
			if err := c.launch(n); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// watch restarts nodes that die, until ctx ends.
func (c *cluster) watch(ctx context.Context) {
	due := make(chan *node, len(c.nodes))
	restartLater := func(n *node) { time.AfterFunc(restartAfter, func() { due <- n }) }
	for {
		select {
		case <-ctx.Done():
			return
		case n := <-c.died:
			if n.left {
				fmt.Fprintf(c.o.Notices, "node %d (process %d) has left the cluster; a new one takes its place in %v\n", n.number, n.pid, restartAfter)
			} else {
				fmt.Fprintf(c.o.Notices, "node %d (process %d) ended: %s; restarting it in %v\n", n.number, n.pid, n.end, restartAfter)
			}
			restartLater(n)
		case n := <-due:
			if err := c.launch(n); err != nil {
				fmt.Fprintf(c.o.Notices, "node %d: %v\n", n.number, err)
				restartLater(n)
				continue
			}
			fmt.Fprintf(c.o.Notices, "node %d restarted as process %d\n", n.number, n.pid)
		}
	}
}
