package framework

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// HasDisks reports whether each node has its own Disk.
func (c *Cluster) HasDisks() bool { return c.cfg.DiskBytes > 0 }

// PowerCut cuts the power of the nodes simultaneously, so they lose all unsynced data. It pauses
// them first, so that no reply is sent after the cut. They see a new boot id when they next start.
func (c *Cluster) PowerCut(nodes ...int) error {
	for _, i := range nodes {
		if err := errors.Join(c.ThawDisk(i), c.Signal(i, syscall.SIGSTOP), c.nodes[i].disk.Mark()); err != nil {
			return err
		}
	}
	for _, i := range nodes {
		if err := c.awaitPaused(i); err != nil {
			return err
		}
	}
	for _, i := range nodes {
		if err := c.nodes[i].disk.Cut(); err != nil {
			return err
		}
	}
	return c.restore(nodes...)
}

// restore kills the nodes and remounts their disks with only the synced data.
func (c *Cluster) restore(nodes ...int) error {
	c.Kill(nodes...)
	for _, i := range nodes {
		if err := c.nodes[i].disk.Restore(); err != nil {
			return err
		}
		c.nodes[i].boots++
		if err := c.nodes[i].disk.Lost(); err != nil {
			return fmt.Errorf("node %d: %w", i, err)
		}
	}
	return nil
}

// BreakDisk makes every access to the disk of running node i fail. The node is allowed to exit.
func (c *Cluster) BreakDisk(i int) error {
	if err := c.nodes[i].disk.Mark(); err != nil {
		return err
	}
	c.nodes[i].broken = true
	c.AllowExit(i, true)
	return c.nodes[i].disk.Cut()
}

// RepairDisk undoes BreakDisk: it kills the node and remounts its disk with only the synced data.
func (c *Cluster) RepairDisk(i int) error {
	if !c.nodes[i].broken {
		return nil
	}
	c.nodes[i].broken = false
	return c.restore(i)
}

// awaitPaused waits until every thread of node i is stopped or blocked in the kernel. A blocked
// thread stops before it returns to user space.
func (c *Cluster) awaitPaused(i int) error {
	if !c.Running(i) {
		return nil
	}
	return c.Await(10*time.Second, func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", c.PID(i)))
		if err != nil {
			return err
		}
		for _, path := range threads {
			b, err := os.ReadFile(path)
			if err != nil {
				continue // the thread has exited
			}
			if state := b[bytes.LastIndexByte(b, ')')+2]; state == 'R' || state == 'S' {
				return fmt.Errorf("a thread of node %d is still in state %c", i, state)
			}
		}
		return nil
	})
}

// FreezeDisk blocks all writes and syncs on node i's disk.
func (c *Cluster) FreezeDisk(i int) error {
	if c.nodes[i].frozen {
		return nil
	}
	c.nodes[i].frozen = true
	return c.nodes[i].disk.Freeze()
}

// ThawDisk undoes FreezeDisk. It does nothing if the disk is not frozen.
func (c *Cluster) ThawDisk(i int) error {
	if !c.nodes[i].frozen {
		return nil
	}
	c.nodes[i].frozen = false
	return c.nodes[i].disk.Thaw()
}

func (c *Cluster) thawAll() {
	for i := range c.nodes {
		_ = c.ThawDisk(i) // the disk is about to be closed
	}
}

// FillDisk fills node i's disk except for leave bytes. It thaws a frozen disk first.
func (c *Cluster) FillDisk(i int, leave uint64) error {
	return errors.Join(c.ThawDisk(i), c.nodes[i].disk.Fill(leave))
}

// UnfillDisk undoes FillDisk.
func (c *Cluster) UnfillDisk(i int) error {
	if c.nodes[i].disk == nil {
		return nil
	}
	return c.nodes[i].disk.Empty()
}

// Wipe deletes the data of node i, which must not be running. The slot becomes a spare.
func (c *Cluster) Wipe(i int) error {
	c.nodes[i].member, c.nodes[i].mayExit = false, false
	return os.RemoveAll(c.DataDir(i))
}

// ClockVariable is the environment variable that names a node's clock file. The file holds the wall
// clock's offset in nanoseconds and its drift in parts per thousand.
const ClockVariable = "KAHUNA_TEST_CLOCK_FILE"

func (c *Cluster) clockFile(i int) string { return filepath.Join(c.nodes[i].dir, "clock") }

// HasClocks reports whether the nodes' wall clocks can be set.
func (c *Cluster) HasClocks() bool { return c.cfg.Clocks }

// SetClock sets the offset of node i's wall clock and its drift in parts per thousand. The node
// applies them within milliseconds.
func (c *Cluster) SetClock(i int, off time.Duration, fast int) error {
	if !c.cfg.Clocks {
		return nil
	}
	next := c.clockFile(i) + ".next" // renamed, so the node never reads a partial file
	if err := os.WriteFile(next, fmt.Appendln(nil, off.Nanoseconds(), fast), 0o600); err != nil {
		return err
	}
	return os.Rename(next, c.clockFile(i))
}
