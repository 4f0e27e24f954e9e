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
)

// ErrNoLoop says that this machine can't make loop devices, or this user may not.
var ErrNoLoop = errors.New("no loop devices")

// Disk is an ext4 file system in a file, mounted through a loop device.
type Disk struct {
	image string
	Mount string // where it is mounted
}

// NewDisk makes and mounts a disk below dir. The error wraps ErrNoLoop when the machine or the user can't.
func NewDisk(dir string, bytes int64) (*Disk, error) {
	d := &Disk{filepath.Join(dir, "disk.img"), filepath.Join(dir, "disk")}
	if os.Getuid() != 0 {
		return nil, fmt.Errorf("%w: not root", ErrNoLoop)
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoLoop, err)
	}
	if err := os.Mkdir(d.Mount, 0o700); err != nil {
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

// reserve gives a file all its room at once: a disk whose image finds none later fails in ways that no disk does.
func reserve(f *os.File, bytes int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, bytes)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f.Truncate(bytes)
	}
	return err
}

func (d *Disk) mount() error { return sh("mount", "-o", "loop", d.image, d.Mount) }

// Close unmounts the disk. Nobody may use it any more.
func (d *Disk) Close() error { return Unmount(d.Mount) }

const (
	ext4Shutdown        = 0x8004587d // EXT4_IOC_SHUTDOWN
	shutdownNoLogFlush  = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	shutdownDescription = "EXT4_IOC_SHUTDOWN"
)

// Cut stops the file system as a power cut does: what was not synced is lost. From then on every access fails.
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

// Mark leaves something on the disk that is not synced, by which Lost tells whether a cut had an effect. It is a new file each time: one
// that was emptied first is written by ext4 when it is closed. A full disk takes no mark.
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

// Lost is an error if what Mark has left is there.
func (d *Disk) Lost() error {
	if b, err := os.ReadFile(d.mark()); err == nil && len(b) > 0 {
		return errors.New("the power cut had no effect: what was never synced is there")
	}
	return nil
}

func (d *Disk) mark() string { return filepath.Join(d.Mount, "unsynced") }

// Restore mounts the disk again after a cut, when no process uses it any more; the journal is replayed as after a boot. A mount namespace that
// somebody has made since the disk was mounted keeps what was cut off, and what is mounted is that again until it is gone.
func (d *Disk) Restore() error {
	for pause := time.Duration(0); pause < 5*time.Second; pause += 250 * time.Millisecond {
		if err := Unmount(d.Mount); err != nil {
			return err
		}
		time.Sleep(pause) // nobody can take a copy of the mount meanwhile
		if err := d.mount(); err != nil {
			return err
		}
		if !d.cutOff() {
			return nil
		}
	}
	return errors.New("the disk is still cut off: a mount namespace keeps it")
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

// Freeze makes everybody who writes to the disk, or syncs it, wait until Thaw: as on a disk that hangs.
func (d *Disk) Freeze() error { return d.control(freeze, "FIFREEZE") }

// Thaw ends Freeze. It is an error when the disk was not frozen.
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

// Ballast is the file with which Fill fills a disk.
func (d *Disk) Ballast() string { return filepath.Join(d.Mount, "ballast") }

// Fill fills the disk in one go, save so many bytes. One that has no more than these is left as it is.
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

// Empty takes away what Fill has made.
func (d *Disk) Empty() error {
	if err := os.Remove(d.Ballast()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Share mounts a directory over itself such that what is mounted and unmounted below it later is so in the mount namespaces of
// other processes too: one that holds a copy of a mount would keep its file system alive.
func Share(dir string) error {
	if err := sh("mount", "--bind", dir, dir); err != nil {
		return err
	}
	return sh("mount", "--make-shared", dir)
}

// Unmount unmounts what is mounted at dir. It may be busy for a moment: whoever makes a mount namespace holds all mounts meanwhile.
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
