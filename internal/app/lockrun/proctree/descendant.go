package proctree

import (
	"fmt"
	"os"
	"syscall"
)

// descendant is an entry of the process table.
type descendant struct {
	pid, parent, group, session int
	name                        string
	began                       int64 // the start time, in ticks since boot
	ignored, caught             signalSet
}

// processID distinguishes a process from a later one with the same PID.
type processID struct {
	pid   int
	began int64
}

func (r descendant) id() processID { return processID{r.pid, r.began} }

// isOrphan reports whether this process has adopted r. It is also true for the command.
func (r descendant) isOrphan() bool { return r.parent == os.Getpid() }

// describe returns the name and PID of each process, for a message.
func describe(processes []descendant) []string {
	var names []string
	for _, r := range processes {
		names = append(names, fmt.Sprintf("%s (%d)", r.name, r.pid))
	}
	return names
}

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

func (set *signalSet) add(s syscall.Signal) { *set |= 1 << (s - 1) }
