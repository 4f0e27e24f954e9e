package framework

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"kahuna/tests/framework/trap"
)

// node is a slot in a cluster. It outlives the processes that run in it.
type node struct {
	dir     string
	disk    *Disk // nil if the node uses a plain directory
	program string
	member  bool
	boots   int

	syncDelay atomic.Int64 // in nanoseconds
	log       *logPipe     // nil unless the cluster is impairable

	proc    *Process // nil if the node is not running
	paused  bool     // paused by SIGSTOP
	frozen  bool     // the disk is frozen
	broken  bool     // the disk fails every access
	mayExit bool     // the process is allowed to exit on its own
}

// stopMax bounds a graceful shutdown.
const stopMax = 60 * time.Second

// Start starts node i unless it is running. The first node bootstraps the cluster; later ones join.
func (c *Cluster) Start(i int) error {
	n := c.nodes[i]
	if n.proc != nil {
		return nil
	}
	// ip netns exec provides the mount namespace that withBootID needs.
	argv, err := withBootID(c.BootID(i), n.dir, append([]string{n.program}, c.args(i)...))
	if err != nil {
		return err
	}
	cmd := c.Net.Command(i, argv[0], argv[1:]...)
	if c.cfg.Clocks {
		cmd.Env = append(os.Environ(), ClockVariable+"="+c.clockFile(i))
	}
	if c.cfg.Traps {
		cmd.Env = append(cmd.Environ(), trap.Variable+"="+c.Traps().Node(Name(i)))
	}
	logPath := c.LogFile(i)
	if c.cfg.Impairable {
		if err := n.makeImpairable(cmd, logPath); err != nil {
			return err
		}
		logPath = ""
	}
	n.proc, err = StartProcess(cmd, logPath)
	if err != nil {
		return err
	}
	n.paused, n.member = false, true
	return nil
}

// args returns the arguments of node i's program.
func (c *Cluster) args(i int) []string {
	if c.cfg.Foreign != nil {
		return c.cfg.Foreign.Args(c, i)
	}
	args := ServerArgs(c.DataDir(i), c.Addr(i, ClientPort), c.Addr(i, ClusterPort), c.Addr(i, PeerPort), c.Addr(i, AdminPort))
	args = append(args, "--node-name", Name(i), "--protected-mode=false", "--cluster-secret-file", c.secret())
	if others := c.Others(i); len(others) > 0 {
		var peers []string
		for _, o := range others {
			peers = append(peers, c.Addr(o, PeerPort))
		}
		args = append(args, "--join", strings.Join(peers, ","))
	}
	if c.cfg.Sentinel {
		args = append(args, "--sentinel-listen", c.Addr(i, SentinelPort))
	}
	if c.cfg.Zones != nil {
		args = append(args, "--zone", c.cfg.Zones[i])
	}
	return slices.Concat(args, c.cfg.Args, c.cfg.ProgramArgs[c.nodes[i].program])
}

// BootID returns the boot id that node i sees, or "" for the kernel's.
func (c *Cluster) BootID(i int) string {
	if c.nodes[i].disk == nil {
		return ""
	}
	return fmt.Sprintf("%s-boot-%d", Name(i), c.nodes[i].boots)
}

// SetProgram selects the binary that node i runs from its next start.
func (c *Cluster) SetProgram(i int, program string) { c.nodes[i].program = program }

// Program returns the binary that node i runs.
func (c *Cluster) Program(i int) string { return c.nodes[i].program }

// Running reports whether node i was started and not stopped. Await detects an unexpected exit.
func (c *Cluster) Running(i int) bool { return c.nodes[i].proc != nil }

// Paused reports whether node i is paused by SIGSTOP.
func (c *Cluster) Paused(i int) bool { return c.nodes[i].paused }

// PID returns the process id of running node i.
func (c *Cluster) PID(i int) int { return c.nodes[i].proc.PID() }

// Signal sends a signal to node i if it is running.
func (c *Cluster) Signal(i int, s syscall.Signal) error {
	n := c.nodes[i]
	if n.proc == nil {
		return nil
	}
	if err := n.proc.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("node %d: %v: %w", i, s, err)
	}
	n.paused = s == syscall.SIGSTOP
	return nil
}

// Kill sends SIGKILL to the nodes simultaneously and waits until they have exited.
func (c *Cluster) Kill(nodes ...int) {
	for _, i := range nodes {
		// A process that is blocked on a frozen disk cannot be killed. Thaw fails after a power
		// cut.
		_ = c.ThawDisk(i)
		if c.nodes[i].proc != nil {
			c.nodes[i].proc.Signal(syscall.SIGKILL) // fails if it has exited
		}
	}
	for _, i := range nodes {
		if n := c.nodes[i]; n.proc != nil {
			<-n.proc.Ended()
			n.proc, n.paused = nil, false
		}
	}
}

// Stop shuts node i down gracefully if it is running.
func (c *Cluster) Stop(i int) error {
	n := c.nodes[i]
	if n.proc == nil {
		return nil
	}
	if err := errors.Join(c.ThawDisk(i), c.Signal(i, syscall.SIGCONT), c.Signal(i, syscall.SIGTERM)); err != nil {
		return err
	}
	p := n.proc
	n.proc, n.paused = nil, false
	if err := p.WaitExit(stopMax); err != nil {
		return fmt.Errorf("node %d: %w", i, err)
	}
	// SIGTERM kills a node that has not installed its signal handler yet. It has nothing to close.
	status := p.State().Sys().(syscall.WaitStatus)
	if !p.State().Success() && !(status.Signaled() && status.Signal() == syscall.SIGTERM) {
		return fmt.Errorf("node %d after SIGTERM: %v\n%s", i, p.State(), c.Logs())
	}
	return nil
}

// AllowExit sets whether an injected fault allows node i to exit on its own.
func (c *Cluster) AllowExit(i int, may bool) { c.nodes[i].mayExit = may }

// ExitAllowed reports whether node i is allowed to exit on its own.
func (c *Cluster) ExitAllowed(i int) bool { return c.nodes[i].mayExit }

// checkExits returns an error if a node has exited unexpectedly. It marks a node that was allowed
// to exit as not running.
func (c *Cluster) checkExits() error {
	for i, n := range c.nodes {
		if n.proc == nil || n.proc.Running() {
			continue
		}
		if !n.mayExit {
			return fmt.Errorf("node %d exited unexpectedly: %v\n%s", i, n.proc.State(), c.Logs())
		}
		n.proc, n.paused = nil, false
	}
	return nil
}
