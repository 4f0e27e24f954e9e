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

// HasDisks tells whether the nodes have disks of their own.
func (f *Cluster) HasDisks() bool { return f.o.DiskBytes > 0 }

// Cut cuts the power of nodes at one moment: what they had not synced is lost. They don't run then, and see another boot id when
// they are started again. Nobody hears from them after the cut: they stand still before it.
func (f *Cluster) Cut(nodes ...int) error {
	for _, i := range nodes {
		if err := errors.Join(f.Thaw(i), f.Signal(i, syscall.SIGSTOP), f.nodes[i].disk.Mark()); err != nil {
			return err
		}
	}
	for _, i := range nodes {
		if err := f.still(i); err != nil {
			return err
		}
	}
	for _, i := range nodes {
		if err := f.nodes[i].disk.Cut(); err != nil {
			return err
		}
	}
	return f.restore(nodes...)
}

// restore ends nodes and gives them their disks again, with what was synced.
func (f *Cluster) restore(nodes ...int) error {
	f.Kill(nodes...)
	for _, i := range nodes {
		if err := f.nodes[i].disk.Restore(); err != nil {
			return err
		}
		if err := errors.Join(f.boot(i), f.nodes[i].disk.Lost()); err != nil {
			return fmt.Errorf("node %d: %w", i, err)
		}
	}
	return nil
}

// Break has every access to a node's disk fail from now on, while the node runs. It may end by itself.
func (f *Cluster) Break(i int) error {
	if err := f.nodes[i].disk.Mark(); err != nil {
		return err
	}
	f.nodes[i].broken = true
	f.Fragile(i, true)
	return f.nodes[i].disk.Cut()
}

// Repair ends a node whose disk was broken, and gives it a disk with what had been synced.
func (f *Cluster) Repair(i int) error {
	if !f.nodes[i].broken {
		return nil
	}
	f.nodes[i].broken = false
	return f.restore(i)
}

// still waits until no thread of a node runs: one that is in the kernel does not come back from there.
func (f *Cluster) still(i int) error {
	if !f.Running(i) {
		return nil
	}
	return f.Await(10*time.Second, func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", f.PID(i)))
		if err != nil {
			return err
		}
		for _, path := range threads {
			b, err := os.ReadFile(path)
			if err != nil {
				continue // the thread has ended
			}
			if state := b[bytes.LastIndexByte(b, ')')+2]; state == 'R' || state == 'S' {
				return fmt.Errorf("a thread of node %d does not stand still: %c", i, state)
			}
		}
		return nil
	})
}

// Freeze makes a node's disk hang.
func (f *Cluster) Freeze(i int) error {
	if f.nodes[i].frozen {
		return nil
	}
	f.nodes[i].frozen = true
	return f.nodes[i].disk.Freeze()
}

// Thaw ends Freeze, if the disk hangs.
func (f *Cluster) Thaw(i int) error {
	if !f.nodes[i].frozen {
		return nil
	}
	f.nodes[i].frozen = false
	return f.nodes[i].disk.Thaw()
}

func (f *Cluster) thawAll() {
	for i := range f.nodes {
		_ = f.Thaw(i) // it is closed next
	}
}

// Fill fills a node's disk in one go, save so many bytes. One that hangs does not any more: it would take nothing.
func (f *Cluster) Fill(i int, leave uint64) error {
	return errors.Join(f.Thaw(i), f.nodes[i].disk.Fill(leave))
}

// Empty takes away what Fill has made.
func (f *Cluster) Empty(i int) error {
	if f.nodes[i].disk == nil {
		return nil
	}
	return f.nodes[i].disk.Empty()
}

// Wipe removes all that a node has, which must not run. It is no member any more; started again, it is another one.
func (f *Cluster) Wipe(i int) error {
	f.nodes[i].member, f.nodes[i].fragile = false, false
	return os.RemoveAll(f.DataDir(i))
}

// ClockVariable names the file from which a node takes how far its wall clock is off, in nanoseconds, and by how many parts of a
// thousand it is too fast.
const ClockVariable = "KAHUNA_TEST_CLOCK_FILE"

func (f *Cluster) clockFile(i int) string { return filepath.Join(f.nodes[i].dir, "clock") }

// HasClocks tells whether the nodes' wall clocks can be set.
func (f *Cluster) HasClocks() bool { return f.o.Clocks }

// SetClock sets how far a node's wall clock is off, from within some milliseconds on, and by how many parts of a thousand it is too fast
// from then on.
func (f *Cluster) SetClock(i int, off time.Duration, fast int) error {
	if !f.o.Clocks {
		return nil
	}
	next := f.clockFile(i) + ".next" // never seen half
	if err := os.WriteFile(next, fmt.Appendln(nil, off.Nanoseconds(), fast), 0o600); err != nil {
		return err
	}
	return os.Rename(next, f.clockFile(i))
}
