// Package privatetmp detects directories whose files systemd deletes when this process's unit stops.
package privatetmp

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Check returns an error if dir is such a directory. dir need not exist.
func Check(dir string) error {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil // Only Linux has this file, and systemd.
	}
	if vanishes(resolve(dir), string(mounts)) {
		return fmt.Errorf("systemd deletes the files in %s when the service stops (PrivateTmp, RemoveIPC); "+
			"choose a directory outside /tmp, /var/tmp and /dev/shm", dir)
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

// vanishes reports whether path is on a mount that PrivateTmp has made. In a unit with such mounts it
// also reports /dev/shm, which RemoveIPC clears. mounts has the format of /proc/self/mountinfo.
func vanishes(path, mounts string) bool {
	var innermost string
	var private, sandboxed bool
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		isPrivate, point := strings.Contains(fields[3], "/systemd-private-"), strings.TrimSuffix(fields[4], "/")+"/"
		sandboxed = sandboxed || isPrivate
		if strings.HasPrefix(path+"/", point) && len(point) >= len(innermost) {
			innermost, private = point, isPrivate
		}
	}
	return private || sandboxed && innermost == "/dev/shm/"
}
