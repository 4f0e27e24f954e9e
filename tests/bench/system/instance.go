package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"kahuna/tests/bench/cgroup"
	"kahuna/tests/bench/delay"
	"kahuna/tests/bench/disk"
	"kahuna/tests/framework"
)

const (
	readyTimeout = 30 * time.Second
	readyPoll    = 2 * time.Millisecond
	stopTimeout  = 10 * time.Second // for a killed process to exit
	logTailBytes = 2000
)

// Instance is a running system.
type Instance struct {
	System System
	Addrs  []string      // for clients, of each node
	Listen [][]string    // all addresses of each node, in the order of the system's ports; the first is that for clients
	Ready  time.Duration // time until every node has served a write (for etcd, a linearizable read)

	metricsURL string // of the first node; empty when the system has none
	dir        string // data and log of this instance; Stop removes it
	processes  []*framework.Process
	proxies    []*delay.Proxy
	disks      []*disk.Disk
	cpuGroups  []*cgroup.Group
}

// Start starts the system in a directory under parent and waits until it serves. On an error it
// stops what it has started.
func Start(ctx context.Context, s System, parent string) (*Instance, error) {
	s.Nodes = max(1, s.Nodes)
	addrs, err := framework.FreeAddrs(s.ports * s.Nodes)
	if err != nil {
		return nil, err
	}
	inst := &Instance{System: s, dir: filepath.Join(parent, s.Name)}
	var nodes [][]string
	for n := range s.Nodes {
		nodes = append(nodes, addrs[n*s.ports:(n+1)*s.ports])
		inst.Addrs = append(inst.Addrs, nodes[n][0])
	}
	inst.Listen = nodes
	if s.metrics >= 0 {
		inst.metricsURL = "http://" + nodes[0][s.metrics] + "/metrics"
	}
	began := time.Now()
	if err := inst.startNodes(ctx, nodes); err != nil {
		_ = inst.Stop() // the first error is more useful
		return nil, err
	}
	inst.Ready = time.Since(began)
	return inst, nil
}

// startNodes starts the nodes and waits until each answers.
func (i *Instance) startNodes(ctx context.Context, nodes [][]string) error {
	for n := range nodes {
		if err := i.startProxies(nodes[n]); err != nil {
			return fmt.Errorf("start the delaying proxy of node %d: %w", n, err)
		}
		if err := i.startNode(nodes, n); err != nil {
			return err
		}
		if i.System.kahuna {
			if err := i.awaitNode(ctx, n); err != nil {
				return err
			}
		}
	}
	for n := range nodes {
		if err := i.awaitNode(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// startProxies starts the proxies through which other nodes reach the node that listens on addrs.
func (i *Instance) startProxies(addrs []string) error {
	s := i.System
	if s.RoundTrip == 0 {
		return nil
	}
	targets := []string{addrs[s.peer]}
	if s.election > 0 {
		targets = append(targets, addrs[s.election])
	}
	for _, target := range targets {
		proxy, err := delay.Listen(proxyAddr(target), target, s.RoundTrip)
		if err != nil {
			return err
		}
		i.proxies = append(i.proxies, proxy)
	}
	return nil
}

// startNode creates the data directory of node n and starts its process.
func (i *Instance) startNode(nodes [][]string, n int) error {
	s := i.System
	data := i.dataPath(n)
	if err := os.MkdirAll(data, 0o700); err != nil {
		return err
	}
	if s.CappedDisks {
		d, err := disk.Mount(data)
		if err != nil {
			return fmt.Errorf("create the capped disk of node %d: %w", n, err)
		}
		i.disks = append(i.disks, d)
	}
	if s.LogVolume {
		if err := i.disks[n].AddVolume(logVolumePath(data)); err != nil {
			return fmt.Errorf("create the log volume of node %d: %w", n, err)
		}
	}
	if s.configure != nil {
		if err := s.configure(s, data, nodes, n); err != nil {
			return err
		}
	}
	p, err := i.startProcess(n)
	if err != nil {
		return err
	}
	i.processes = append(i.processes, p)
	if s.CappedDisks {
		return i.disks[n].Attach(p.PID())
	}
	return nil
}

// startProcess starts the process of node n on its data directory.
func (i *Instance) startProcess(n int) (*framework.Process, error) {
	s := i.System
	cmd := s.command(i.dataPath(n), i.Listen, n)
	if s.SyncDelay > 0 {
		if err := delaySyncs(cmd, s.SyncDelay); err != nil {
			return nil, err
		}
	}
	return framework.StartProcess(cmd, i.logPath(n))
}

func (i *Instance) awaitNode(ctx context.Context, n int) error {
	if err := awaitReady(ctx, i.processes[n], i.System.probe, i.Addrs[n]); err != nil {
		return fmt.Errorf("%s is not ready: %w; its log ends: %s", i.System.Name, err, tail(i.logPath(n)))
	}
	return nil
}

func (i *Instance) dataPath(n int) string { return filepath.Join(i.dir, fmt.Sprint("data", n)) }
func (i *Instance) logPath(n int) string  { return filepath.Join(i.dir, fmt.Sprint("log", n)) }

// logVolumePath returns the mount point of System.LogVolume in a data directory.
func logVolumePath(dir string) string { return filepath.Join(dir, "log") }

// awaitReady probes until the server answers, exits, or readyTimeout has passed.
func awaitReady(ctx context.Context, p *framework.Process, probe func(context.Context, string) error, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	ticker := time.NewTicker(readyPoll)
	defer ticker.Stop()
	for {
		err := probe(ctx, addr)
		if err == nil {
			return nil
		}
		select {
		case <-p.Ended():
			return fmt.Errorf("the process ended: %v", p.State())
		case <-ctx.Done():
			return fmt.Errorf("%w; last attempt: %v", ctx.Err(), err)
		case <-ticker.C:
		}
	}
}

// PIDs are the ids of its processes.
func (i *Instance) PIDs() []int {
	ids := make([]int, len(i.processes))
	for n, p := range i.processes {
		ids[n] = p.PID()
	}
	return ids
}

// Exited returns an error if a process of the instance has exited.
func (i *Instance) Exited() error {
	for n, p := range i.processes {
		if !p.Running() {
			return fmt.Errorf("%s ended: %v; its log ends: %s", i.System.Name, p.State(), tail(i.logPath(n)))
		}
	}
	return nil
}

// Stop kills the servers and removes their disks, cgroups and directory. A graceful shutdown would spend seconds on
// leadership transfers and on data that is discarded.
func (i *Instance) Stop() error {
	var all sync.WaitGroup
	for _, p := range i.processes {
		_ = p.Signal(syscall.SIGKILL) // fails if it has exited
		all.Go(func() { _ = p.WaitExit(stopTimeout) })
	}
	all.Wait()
	for _, p := range i.proxies {
		_ = p.Close() // its connections have ended with the nodes
	}
	var err error
	for _, d := range i.disks {
		err = errors.Join(err, d.Remove())
	}
	i.disks = nil
	for _, g := range i.cpuGroups {
		err = errors.Join(err, g.Remove())
	}
	i.cpuGroups = nil
	return errors.Join(err, os.RemoveAll(i.dir))
}

// tail is the end of a log, for an error message.
func tail(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%q", b[max(0, len(b)-logTailBytes):])
}
