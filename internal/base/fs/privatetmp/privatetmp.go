// Package privatetmp detects directories whose files systemd deletes when this process's unit stops.
package privatetmp

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Check returns an error if dir is such a directory. dir need not exist.
func Check(dir string) error {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil // Only Linux has this file, and systemd.
	}
	// Child processes inherit the variable, so only its value tells that systemd has started this one.
	startedBySystemd := os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid())
	if vanishes(resolve(dir), parseMounts(string(mounts)), startedBySystemd) {
		return fmt.Errorf("systemd deletes the files in %s when the service stops (PrivateTmp, RemoveIPC); "+
			"choose a directory on a disk, outside /tmp, /var/tmp and /dev/shm", dir)
	}
	return nil
}

// resolve returns the nearest existing ancestor of path, or path itself, without symbolic links.
func resolve(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			return resolved
		}
	}
	return path
}

// mount is a line of /proc/self/mountinfo.
type mount struct {
	root   string // the directory of the file system that is mounted
	point  string // ends with a slash
	fsType string
	// shared is set if the mount propagates to other namespaces. inherited is set if it receives the
	// mounts of another namespace, which therefore has the same file system.
	shared, inherited bool
}

func parseMounts(mountinfo string) (all []mount) {
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ")
		fields := strings.Fields(before)
		if len(fields) < 5 {
			continue
		}
		m := mount{root: fields[3], point: strings.TrimSuffix(fields[4], "/") + "/"}
		m.fsType, _, _ = strings.Cut(after, " ")
		for _, tag := range fields[5:] {
			m.shared = m.shared || strings.HasPrefix(tag, "shared:")
			m.inherited = m.inherited || strings.HasPrefix(tag, "master:")
		}
		all = append(all, m)
	}
	return all
}

// innermost returns the mount that holds path.
func innermost(mounts []mount, path string) (found mount) {
	for _, m := range mounts {
		if strings.HasPrefix(path+"/", m.point) && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
}

// inUnitNamespace reports whether the mounts are those of a namespace that systemd has made for a unit.
// A container has other mounts, and a tmpfs in it is its user's own choice.
func inUnitNamespace(mounts []mount, startedBySystemd bool) bool {
	if root := innermost(mounts, "/"); startedBySystemd && (root.inherited || !root.shared) {
		return true // The root of systemd's own namespace is shared and not inherited.
	}
	return slices.ContainsFunc(mounts, func(m mount) bool {
		return strings.Contains(m.root, "/systemd-private-") || m.point == "/run/systemd/incoming/"
	})
}

// vanishes reports whether the files at path end with the unit. PrivateTmp either binds directories that
// systemd deletes, or mounts a tmpfs that only the unit's namespace has. In a unit with either kind, it
// also reports /dev/shm, which RemoveIPC clears.
func vanishes(path string, mounts []mount, startedBySystemd bool) bool {
	if !inUnitNamespace(mounts, startedBySystemd) {
		return false
	}
	private := func(m mount) bool {
		return strings.Contains(m.root, "/systemd-private-") || m.fsType == "tmpfs" && !m.inherited
	}
	m := innermost(mounts, path)
	return private(m) || m.point == "/dev/shm/" && private(innermost(mounts, "/tmp"))
}
