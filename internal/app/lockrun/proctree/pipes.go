package proctree

import (
	"fmt"
	"os"
)

// The target of a link in /proc/PID/fd identifies an open file. The links of another user's process cannot be read.

// readersOf returns the members whose standard input is a pipe from a daemon, from one of its descendants or from another
// such reader. A reader, such as tee, ends only after its daemon, and the daemon would die of SIGPIPE without it.
func readersOf(members []descendant, isDaemon func(descendant) bool) map[processID]bool {
	readers, writers, outputs := map[processID]bool{}, map[int]bool{}, map[string]bool{}
	for found := true; found; {
		found = false
		for _, r := range members {
			if writers[r.pid] {
				continue
			}
			inDaemon := writers[r.parent] || isDaemon(r)
			reads := !inDaemon && len(outputs) > 0 && r.readsPipe(outputs) && !isHelper(r)
			if !inDaemon && !reads {
				continue
			}
			found = true
			writers[r.pid] = true
			readers[r.id()] = reads
			for _, file := range r.outputs() {
				outputs[file] = true
			}
		}
	}
	return readers
}

func (r descendant) descriptor(fd int) string { return fmt.Sprintf("/proc/%d/fd/%d", r.pid, fd) }

// file identifies the file behind a descriptor of r, or returns "".
func (r descendant) file(fd int) string {
	target, _ := os.Readlink(r.descriptor(fd)) // empty on error
	return target
}

// identify is descendant.file for a file of this process.
func identify(f *os.File) string { return descendant{pid: os.Getpid()}.file(int(f.Fd())) }

// writesErrorsTo reports whether the standard error of r is a file, other than the null device.
func (r descendant) writesErrorsTo(file string) bool {
	return file != "" && file != os.DevNull && r.file(2) == file
}

// readsPipe reports whether the standard input of r is one of the files, and a pipe.
func (r descendant) readsPipe(files map[string]bool) bool {
	if !files[r.file(0)] {
		return false
	}
	info, err := os.Stat(r.descriptor(0))
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// outputs identifies the files to which r can write through the descriptors that a shell script can name.
func (r descendant) outputs() (files []string) {
	for fd := 1; fd <= 9; fd++ {
		link, err := os.Lstat(r.descriptor(fd)) // The link's permissions are the descriptor's access mode.
		if err == nil && link.Mode()&0o200 != 0 {
			files = append(files, r.file(fd))
		}
	}
	return files
}
