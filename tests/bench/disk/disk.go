// Package disk simulates a cloud volume with an ext4 file system on a loop device and a cgroup that caps the writes to
// it. The device's image is in memory, so the machine's own disk adds no latency. The package needs Linux and root.
//
// Version 1 of cgroups caps only the writes that a process submits itself, as it does in a sync. It does not cap the
// kernel's background writeback. Neither version caps the file system's journal thread.
package disk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"kahuna/tests/bench/cgroup"
)

// The caps are the defaults of a common cloud volume.
const (
	BytesPerSecond  = 125_000_000
	WritesPerSecond = 3000
)

const (
	imageDir = "/dev/shm"
	// imageBytes also bounds the memory of a disk, because a long run writes each of its blocks.
	imageBytes = 6 << 30
)

// Disk is a node's mounted file systems and its cgroup.
type Disk struct {
	dirs   []string // the mount points, in the order of mounting
	cgroup *cgroup.Group
}

// Mount mounts a new, empty disk on dir. The caller must call Remove.
func Mount(dir string) (*Disk, error) {
	if uid := os.Geteuid(); uid != 0 {
		return nil, fmt.Errorf("user %d cannot create loop devices and cgroups; run as root", uid)
	}
	group, err := cgroup.New(cgroup.Root, cgroup.IO)
	if err != nil {
		return nil, err
	}
	d := &Disk{cgroup: group}
	if err := d.AddVolume(dir); err != nil {
		return nil, errors.Join(err, d.Remove())
	}
	return d, nil
}

// AddVolume mounts a new file system with caps of its own on dir, which it creates if necessary.
func (d *Disk) AddVolume(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := mountImage(dir); err != nil {
		return err
	}
	d.dirs = append(d.dirs, dir)
	device, err := run("mountpoint", "--fs-devno", dir)
	if err != nil {
		return err
	}
	if err := d.cgroup.LimitWrites(device, BytesPerSecond, WritesPerSecond); err != nil {
		return fmt.Errorf("cap device %s: %w; use a kernel with CONFIG_BLK_DEV_THROTTLING", device, err)
	}
	return nil
}

// Attach subjects a process to the disk's caps.
func (d *Disk) Attach(pid int) error { return d.cgroup.Attach(pid) }

// Remove removes the file systems, the loop devices and the cgroup. The attached processes must have exited.
func (d *Disk) Remove() error {
	var err error
	for _, dir := range slices.Backward(d.dirs) {
		_, failed := run("umount", "--lazy", dir)
		err = errors.Join(err, failed)
	}
	return errors.Join(err, d.cgroup.Remove())
}

// mountImage mounts a new file system. It unlinks the image, so the unmount frees both the loop device and the memory.
func mountImage(dir string) error {
	image, err := os.CreateTemp(imageDir, "kahuna-bench-")
	if err != nil {
		return err
	}
	defer os.Remove(image.Name())
	defer image.Close()
	if err := image.Truncate(imageBytes); err != nil {
		return err
	}
	if _, err := run("mkfs.ext4", "-q", image.Name()); err != nil {
		return fmt.Errorf("%w; check that e2fsprogs is installed and that %s has room", err, imageDir)
	}
	if _, err := run("mount", "-o", "loop,noinit_itable", image.Name(), dir); err != nil {
		return fmt.Errorf("%w; run on a machine that provides loop devices", err)
	}
	return nil
}

// run returns the output of a program.
func run(program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	out, err := cmd.CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("%s: %w: %q", cmd, err, text)
	}
	return text, nil
}
