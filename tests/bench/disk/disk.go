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
	"path/filepath"
	"slices"
	"strings"
)

// The caps are the defaults of a common cloud volume.
const (
	BytesPerSecond  = 125_000_000
	WritesPerSecond = 3000
)

const (
	cgroupRoot = "/sys/fs/cgroup"
	imageDir   = "/dev/shm"
	imageBytes = 20 << 30 // only the written blocks take memory
)

// Disk is a mounted file system and its cgroup.
type Disk struct {
	dir    string
	cgroup string
}

// Mount mounts a new, empty disk on dir. The caller must call Remove.
func Mount(dir string) (*Disk, error) {
	if uid := os.Geteuid(); uid != 0 {
		return nil, fmt.Errorf("user %d cannot create loop devices and cgroups; run as root", uid)
	}
	c, err := findController(cgroupRoot)
	if err != nil {
		return nil, err
	}
	cgroup, err := os.MkdirTemp(c.dir, "kahuna-bench-")
	if err != nil {
		return nil, fmt.Errorf("create a cgroup: %w; run where %s is writable", err, c.dir)
	}
	if err := mountImage(dir); err != nil {
		return nil, errors.Join(err, os.Remove(cgroup))
	}
	d := &Disk{dir: dir, cgroup: cgroup}
	device, err := run("mountpoint", "--fs-devno", dir)
	if err == nil {
		err = c.limit(cgroup, device)
	}
	if err != nil {
		return nil, errors.Join(err, d.Remove())
	}
	return d, nil
}

// Attach subjects a process to the disk's caps.
func (d *Disk) Attach(pid int) error {
	return os.WriteFile(filepath.Join(d.cgroup, "cgroup.procs"), fmt.Append(nil, pid), 0o600)
}

// Remove removes the file system, the loop device and the cgroup. The attached processes must have exited.
func (d *Disk) Remove() error {
	_, err := run("umount", "--lazy", d.dir)
	return errors.Join(err, os.Remove(d.cgroup))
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

// controller is a cgroup hierarchy that can cap block devices.
type controller struct {
	dir string
	// rules maps each file of a cgroup to the text that follows the device's number.
	rules map[string]string
}

// findController returns the controller of either version under root. It never enables one, because that would affect
// other cgroups.
func findController(root string) (controller, error) {
	blkio := filepath.Join(root, "blkio")
	if _, err := os.Stat(blkio); err == nil {
		return controller{blkio, map[string]string{
			"blkio.throttle.write_bps_device":  fmt.Sprint(BytesPerSecond),
			"blkio.throttle.write_iops_device": fmt.Sprint(WritesPerSecond),
		}}, nil
	}
	control := filepath.Join(root, "cgroup.subtree_control")
	enabled, err := os.ReadFile(control)
	if err != nil || !slices.Contains(strings.Fields(string(enabled)), "io") {
		return controller{}, fmt.Errorf("no cgroup controller caps disks; on Linux, mount %s or write +io to %s", blkio, control)
	}
	return controller{root, map[string]string{"io.max": fmt.Sprintf("wbps=%d wiops=%d", BytesPerSecond, WritesPerSecond)}}, nil
}

// limit caps a cgroup's writes to the device, which has the form MAJOR:MINOR.
func (c controller) limit(cgroup, device string) error {
	for file, rule := range c.rules {
		if err := os.WriteFile(filepath.Join(cgroup, file), []byte(device+" "+rule), 0o600); err != nil {
			return fmt.Errorf("cap device %s: %w; use a kernel with CONFIG_BLK_DEV_THROTTLING", device, err)
		}
	}
	return nil
}
