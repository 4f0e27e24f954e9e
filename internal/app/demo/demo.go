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
	"sync"
	"time"
)

// Options configures the demo.
type Options struct {
	Binary  string   // run as `Binary server ...`
	Environ []string // the nodes' environment
	Nodes   int      // 1 to NodesMax; 0 means the number in Dir, or NodesDefault
	Dir     string   // empty means a temporary directory
	Port    int      // first port, with 4 per node; 0 picks free ports
	Load    bool     // run a small workload
	Out     io.Writer
	Notices io.Writer // gets a line when a node dies or restarts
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
	c, err := open(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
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
	o       Options
	dir     string
	made    bool // dir is temporary
	nodes   []*node
	died    chan *node // nodes whose process has exited
	leaving chan struct{}
}

func open(o Options) (*cluster, error) {
	if o.Nodes < 0 || o.Nodes > NodesMax {
		return nil, fmt.Errorf("%w: --nodes is %d, must be 1 to %d", ErrOptions, o.Nodes, NodesMax)
	}
	c := &cluster{o: o, dir: o.Dir, died: make(chan *node), leaving: make(chan struct{})}
	if c.dir == "" {
		dir, err := os.MkdirTemp("", "kahuna-demo-")
		if err != nil {
			return nil, err
		}
		c.dir, c.made = dir, true
	} else if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	all, err := c.ports()
	if err != nil {
		return nil, errors.Join(err, c.remove())
	}
	for i := range all {
		c.nodes = append(c.nodes, &node{number: i + 1, dir: filepath.Join(c.dir, fmt.Sprintf("node%d", i+1)), ports: all[i]})
	}
	return c, nil
}

// start launches all nodes and waits until they are ready and all replicas are placed.
func (c *cluster) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("the cluster is not ready after %v; the nodes' logs are in %s", startTimeout, c.dir))
	defer cancel()
	for _, n := range c.nodes {
		if err := c.launch(n); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if err := c.await(ctx, n.ready); err != nil {
			return err
		}
	}
	return c.await(ctx, c.placed)
}

// await polls until ask returns true. It fails if a node dies, unless that node had left the
// cluster in an earlier run, in which case it is replaced.
func (c *cluster) await(ctx context.Context, ask func(context.Context) bool) error {
	again := time.NewTicker(poll)
	defer again.Stop()
	for !ask(ctx) {
		select {
		case <-again.C:
		case n := <-c.died:
			n.running = nil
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

func (c *cluster) placed(ctx context.Context) bool {
	for _, n := range c.nodes {
		if !n.placed(ctx, len(c.nodes)) {
			return false
		}
	}
	return true
}

// watch restarts nodes that die, until ctx ends.
func (c *cluster) watch(ctx context.Context) {
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case n := <-c.died:
			n.running = nil
			n.restart = time.Now().Add(restartAfter)
			if n.left {
				fmt.Fprintf(c.o.Notices, "node %d (process %d) has left the cluster; a new one takes its place in %v\n", n.number, n.pid, restartAfter)
			} else {
				fmt.Fprintf(c.o.Notices, "node %d (process %d) ended: %s; restarting it in %v\n", n.number, n.pid, n.end, restartAfter)
			}
			again.Reset(restartAfter)
		case <-again.C:
			if next := c.restart(); next > 0 {
				again.Reset(next)
			}
		}
	}
}

// restart restarts the nodes that are due. It returns the time until the next one is due, or 0.
func (c *cluster) restart() (next time.Duration) {
	for _, n := range c.nodes {
		if n.running != nil {
			continue
		}
		wait := time.Until(n.restart)
		if wait <= 0 {
			if err := c.launch(n); err != nil {
				fmt.Fprintf(c.o.Notices, "node %d: %v\n", n.number, err)
				wait, n.restart = restartAfter, time.Now().Add(restartAfter)
			} else {
				fmt.Fprintf(c.o.Notices, "node %d restarted as process %d\n", n.number, n.pid)
				continue
			}
		}
		if next == 0 || wait < next {
			next = wait
		}
	}
	return next
}

// close stops all nodes, waits for them, and removes a temporary directory.
func (c *cluster) close() error {
	close(c.leaving)
	for _, n := range c.nodes {
		n.terminate()
	}
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	for _, n := range c.nodes {
		n.join(timeout.C, c.nodes)
	}
	return c.remove()
}

func (c *cluster) remove() error {
	if !c.made {
		return nil
	}
	return os.RemoveAll(c.dir)
}
