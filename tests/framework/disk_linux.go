package framework

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kahuna/internal/base/fs/fsync"
)

// ErrNoLoop means that the machine or the user cannot create loop devices.
var ErrNoLoop = errors.New("no loop devices")

// Disk is an ext4 file system in a file, mounted through a loop device.
type Disk struct {
	image string
	Mount string // mount point
}

// NewDisk creates and mounts a disk under dir. The error wraps ErrNoLoop if loop devices are
// unavailable.
func NewDisk(dir string, bytes int64) (*Disk, error) {
	return NewDiskAt(dir, filepath.Join(dir, "disk"), bytes)
}

// NewDiskAt is like NewDisk, but creates and uses the given mount point.
func NewDiskAt(dir, mount string, bytes int64) (*Disk, error) {
	d := &Disk{filepath.Join(dir, "disk.img"), mount}
	if os.Getuid() != 0 {
		return nil, fmt.Errorf("%w: not root", ErrNoLoop)
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoLoop, err)
	}
	if err := fsync.MkdirAll(d.Mount); err != nil {
		return nil, err
	}
	f, err := os.Create(d.image)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(reserve(f, bytes), f.Close()); err != nil {
		return nil, err
	}
	if err := sh("mkfs.ext4", "-q", "-F", "-m", "0", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", d.image); err != nil {
		return nil, err
	}
	if err := d.mount(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoLoop, err)
	}
	return d, nil
}

// reserve preallocates the image. An image that runs out of space later fails unlike a real disk.
func reserve(f *os.File, bytes int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, bytes)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f.Truncate(bytes)
	}
	return err
}

func (d *Disk) mount() error { return sh("mount", "-o", "loop", d.image, d.Mount) }

// Reopen mounts the disk again after Close.
func (d *Disk) Reopen() error { return d.mount() }

// Close unmounts the disk, which must not be in use.
func (d *Disk) Close() error { return Unmount(d.Mount) }

const (
	ext4Shutdown        = 0x8004587d // EXT4_IOC_SHUTDOWN
	shutdownNoLogFlush  = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	shutdownDescription = "EXT4_IOC_SHUTDOWN"
)

// Cut shuts the file system down as a power cut does. Unsynced data is lost, and every later access
// fails.
func (d *Disk) Cut() error {
	fd, err := unix.Open(d.Mount, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.IoctlSetPointerInt(fd, ext4Shutdown, shutdownNoLogFlush); err != nil {
		return fmt.Errorf("%s: %w", shutdownDescription, err)
	}
	return nil
}

// Mark writes an unsynced file, which Lost uses to verify that a cut had an effect. It creates a
// new file each time, because ext4 flushes a truncated file on close. On a full disk it does
// nothing.
func (d *Disk) Mark() error {
	if err := os.Remove(d.mark()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	err := os.WriteFile(d.mark(), []byte("this was never synced"), 0o600)
	if errors.Is(err, unix.ENOSPC) {
		return nil
	}
	return err
}

// Lost returns an error if the file that Mark wrote has survived.
func (d *Disk) Lost() error {
	if b, err := os.ReadFile(d.mark()); err == nil && len(b) > 0 {
		return errors.New("the power cut had no effect: an unsynced file survived")
	}
	return nil
}

func (d *Disk) mark() string { return filepath.Join(d.Mount, "unsynced") }

// Restore remounts the disk after Cut and replays its journal. No process may be using the disk.
//
// A mount namespace that was created after the disk was mounted keeps the shut-down file system
// alive, and mounting then returns that one. Restore retries until the namespace is gone.
func (d *Disk) Restore() error {
	for pause := time.Duration(0); pause < 5*time.Second; pause += 250 * time.Millisecond {
		if err := Unmount(d.Mount); err != nil {
			return err
		}
		time.Sleep(pause) // while unmounted, no new namespace can copy the mount
		if err := d.mount(); err != nil {
			return err
		}
		if !d.cutOff() {
			return nil
		}
	}
	return errors.New("the file system is still shut down: another mount namespace holds it")
}

func (d *Disk) cutOff() bool {
	probe := filepath.Join(d.Mount, "probe")
	f, err := os.Create(probe)
	if err != nil {
		return errors.Is(err, unix.EIO)
	}
	f.Close()
	os.Remove(probe)
	return false
}

const (
	freeze = 0xc0045877 // FIFREEZE
	thaw   = 0xc0045878 // FITHAW
)

// Freeze blocks all writes and syncs until Thaw, like a disk that hangs.
func (d *Disk) Freeze() error { return d.control(freeze, "FIFREEZE") }

// Thaw undoes Freeze. It fails if the disk is not frozen.
func (d *Disk) Thaw() error { return d.control(thaw, "FITHAW") }

func (d *Disk) control(request uint, name string) error {
	fd, err := unix.Open(d.Mount, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.IoctlSetInt(fd, request, 0); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// Ballast returns the path of the file that Fill creates.
func (d *Disk) Ballast() string { return filepath.Join(d.Mount, "ballast") }

// Fill fills the disk except for leave bytes. It does nothing if less than that is free.
func (d *Disk) Fill(leave uint64) error {
	var s unix.Statfs_t
	if err := unix.Statfs(d.Mount, &s); err != nil {
		return err
	}
	free := s.Bavail * uint64(s.Bsize)
	if free <= leave {
		return nil
	}
	f, err := os.OpenFile(d.Ballast(), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), 0, 0, int64(free-leave)); err != nil && !errors.Is(err, unix.ENOSPC) {
		return err
	}
	return nil
}

// Empty undoes Fill.
func (d *Disk) Empty() error {
	if err := os.Remove(d.Ballast()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Share bind-mounts dir onto itself as a shared mount, so that later mounts and unmounts below it
// propagate to other mount namespaces. Otherwise a namespace's copy of a mount would keep its file
// system alive.
func Share(dir string) error {
	if err := sh("mount", "--bind", dir, dir); err != nil {
		return err
	}
	return sh("mount", "--make-shared", dir)
}

// Unmount unmounts dir. It retries while dir is busy, because a process that creates a mount
// namespace briefly holds every mount.
func Unmount(dir string) (err error) {
	for range 100 {
		if err = sh("umount", dir); err == nil || !strings.Contains(err.Error(), "busy") {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

func sh(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}
