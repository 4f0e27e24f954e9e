// Package cgroup creates control groups of version 1 or 2. It needs Linux and root.
package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Root is where Linux mounts the hierarchies.
const Root = "/sys/fs/cgroup"

// Controller holds the names of a controller in both versions.
type Controller struct{ v1, v2 string }

// The controllers of block devices and of CPU time.
var (
	IO  = Controller{"blkio", "io"}
	CPU = Controller{"cpu", "cpu"}
)

// Group is a control group.
type Group struct {
	dir string
	v1  bool
}

// New creates a group under root, which the caller must remove. It never enables a controller, because that would
// affect other groups.
func New(root string, c Controller) (*Group, error) {
	parent := filepath.Join(root, c.v1)
	_, err := os.Stat(parent)
	v1 := err == nil
	if !v1 {
		control := filepath.Join(root, "cgroup.subtree_control")
		enabled, err := os.ReadFile(control)
		if err != nil || !slices.Contains(strings.Fields(string(enabled)), c.v2) {
			return nil, fmt.Errorf("the cgroup controller %s is unavailable; on Linux, mount %s or write +%s to %s", c.v2, parent, c.v2, control)
		}
		parent = root
	}
	dir, err := os.MkdirTemp(parent, "kahuna-bench-")
	if err != nil {
		return nil, fmt.Errorf("create a cgroup: %w; run as root where %s is writable", err, parent)
	}
	return &Group{dir, v1}, nil
}

// Attach moves a process into the group.
func (g *Group) Attach(pid int) error { return g.write("cgroup.procs", "%d", pid) }

// Remove removes the group. The attached processes must have exited.
func (g *Group) Remove() error { return os.Remove(g.dir) }

// LimitWrites caps the writes to a device, which has the form MAJOR:MINOR.
func (g *Group) LimitWrites(device string, bytesPerSecond, writesPerSecond int) error {
	if !g.v1 {
		return g.write("io.max", "%s wbps=%d wiops=%d", device, bytesPerSecond, writesPerSecond)
	}
	if err := g.write("blkio.throttle.write_bps_device", "%s %d", device, bytesPerSecond); err != nil {
		return err
	}
	return g.write("blkio.throttle.write_iops_device", "%s %d", device, writesPerSecond)
}

// The kernel's default and bounds for a CPU limit, in microseconds.
const (
	periodDefault = 100_000
	periodMax     = 1_000_000
	quotaMin      = 1000
)

// LimitCPU caps the CPU time at a share of one core. A share below 1% gets a longer period, and the least is 0.1%.
func (g *Group) LimitCPU(share float64) error {
	period := min(max(periodDefault, quotaMin/share), periodMax)
	quota := max(quotaMin, share*period)
	if !g.v1 {
		return g.write("cpu.max", "%.0f %.0f", quota, period)
	}
	if err := g.write("cpu.cfs_period_us", "%.0f", period); err != nil {
		return err
	}
	return g.write("cpu.cfs_quota_us", "%.0f", quota)
}

// UnlimitCPU removes the cap of LimitCPU.
func (g *Group) UnlimitCPU() error {
	if !g.v1 {
		return g.write("cpu.max", "max")
	}
	return g.write("cpu.cfs_quota_us", "-1")
}

func (g *Group) write(file, format string, args ...any) error {
	return os.WriteFile(filepath.Join(g.dir, file), fmt.Appendf(nil, format, args...), 0o600)
}
