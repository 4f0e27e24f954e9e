package lockrun

import (
	"fmt"
	"syscall"
)

// descendant is an entry of the process table.
type descendant struct {
	pid, parent, group, session int
	name                        string
	began                       string // the start time, which distinguishes it from a later process with the same PID
	ignored, caught             signalSet
}

func (r descendant) String() string { return fmt.Sprintf("%s (%d)", r.name, r.pid) }

// survives reports whether r ignores s or has a handler for it.
func (r descendant) survives(s syscall.Signal) bool { return r.ignored.has(s) || r.caught.has(s) }

// inBackground reports whether a script has started r with &. A shell then ignores SIGINT and SIGQUIT
// for it, and some runtimes install a handler for SIGQUIT.
func (r descendant) inBackground() bool {
	return r.ignored.has(syscall.SIGINT) && r.survives(syscall.SIGQUIT)
}

// signalSet has bit n-1 set for signal n.
type signalSet uint64

func (set signalSet) has(s syscall.Signal) bool { return set&(1<<(s-1)) != 0 }
