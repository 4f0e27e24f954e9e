package lockrun

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// attributes optionally gives the command its own process group. Unless orphan is set, the command
// dies with this process.
func attributes(group, orphan bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: group}
	if !orphan {
		a.Pdeathsig = syscall.SIGKILL
	}
	return a
}

// descendant identifies a process. The start time distinguishes it from a later process with the
// same PID.
type descendant struct {
	pid, parent, group int
	began              string
}

// in reports whether the process was in the given group.
func (r descendant) in(group int) bool { return r.group == group }

// signal sends s if the process still exists.
func (r descendant) signal(s syscall.Signal) {
	if now, ok := lookUp(r.pid); ok && now.began == r.began {
		syscall.Kill(r.pid, s)
	}
}

// family returns all descendants of pid.
func family(pid int) []descendant { return descendants(children(), pid) }

func descendants(children map[int][]descendant, pid int) []descendant {
	all := slices.Clone(children[pid])
	for i := 0; i < len(all); i++ {
		all = append(all, children[all[i].pid]...)
	}
	return all
}

// children returns the process table, indexed by parent PID.
func children() map[int][]descendant {
	table := map[int][]descendant{}
	entries, _ := os.ReadDir("/proc") // on error the table is empty
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			if r, ok := lookUp(n); ok {
				table[r.parent] = append(table[r.parent], r)
			}
		}
	}
	return table
}

// freeze stops the descendants of pid, and others with their descendants, until none can fork. It
// returns all of them.
func freeze(pid int, others []descendant) []descendant {
	stopped := map[descendant]bool{}
	for {
		table := children()
		all := descendants(table, pid)
		for _, o := range others {
			if now, ok := lookUp(o.pid); ok && now.began == o.began {
				all = append(append(all, now), descendants(table, o.pid)...)
			}
		}
		more := false
		for _, r := range all {
			r.parent, r.group = 0, 0 // these can change
			if !stopped[r] {
				r.signal(syscall.SIGSTOP)
				stopped[r], more = true, true
			}
		}
		if !more {
			return all
		}
	}
}

// Positions in /proc/PID/stat after the name of the command, which ends with the last parenthesis.
const (
	statParent = 1
	statGroup  = 2
	statTyped  = 5 // the terminal's foreground process group
	statBegan  = 19
)

// foreground reports whether this process is in the terminal's foreground process group.
func foreground() bool {
	fields := stat("self")
	return len(fields) > statTyped && bytes.Equal(fields[statGroup], fields[statTyped])
}

// stat returns the fields of /proc/PID/stat after the command name, or nil if there is no such
// process.
func stat(pid string) [][]byte {
	line, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return nil
	}
	return bytes.Fields(line[bytes.LastIndexByte(line, ')')+1:])
}

func lookUp(pid int) (descendant, bool) {
	fields := stat(strconv.Itoa(pid))
	if len(fields) <= statBegan {
		return descendant{}, false
	}
	parent, err1 := strconv.Atoi(string(fields[statParent]))
	group, err2 := strconv.Atoi(string(fields[statGroup]))
	return descendant{pid, parent, group, string(fields[statBegan])}, err1 == nil && err2 == nil
}
