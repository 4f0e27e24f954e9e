package lockrun

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// attributes makes the command lead its group, and die when this process is killed, unless it is to live on as an orphan.
func attributes(group, orphan bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: group}
	if !orphan {
		a.Pdeathsig = syscall.SIGKILL
	}
	return a
}

// relative is a process, told from a later one with the same number by when it began.
type relative struct {
	pid, parent, group int
	began              string
}

// in tells whether it was in a process group.
func (r relative) in(group int) bool { return r.group == group }

// signal sends it a signal if it is still there.
func (r relative) signal(s syscall.Signal) {
	if now, ok := lookUp(r.pid); ok && now.began == r.began {
		syscall.Kill(r.pid, s)
	}
}

// family is all that a process started and what that started, without itself.
func family(pid int) []relative { return descendants(children(), pid) }

func descendants(children map[int][]relative, pid int) []relative {
	all := slices.Clone(children[pid])
	for i := 0; i < len(all); i++ {
		all = append(all, children[all[i].pid]...)
	}
	return all
}

// children is the table of processes, by parent.
func children() map[int][]relative {
	table := map[int][]relative{}
	entries, _ := os.ReadDir("/proc") // an error: nobody is found
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil {
			if r, ok := lookUp(n); ok {
				table[r.parent] = append(table[r.parent], r)
			}
		}
	}
	return table
}

// freeze stops the family of a process, and some others with theirs, until none of them can start another. It gives all of them.
func freeze(pid int, others []relative) []relative {
	stopped := map[relative]bool{}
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
			r.parent, r.group = 0, 0 // they may change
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
	statTyped  = 5 // the group that gets the signals of the terminal's keys
	statBegan  = 19
)

// foreground tells whether the terminal's keys send signals to this process's group, and not to another one, as when a shell has put it
// into the background.
func foreground() bool {
	fields := stat("self")
	return len(fields) > statTyped && bytes.Equal(fields[statGroup], fields[statTyped])
}

// stat is what the table of processes says of one, behind the name of its command; nil: there is none.
func stat(pid string) [][]byte {
	line, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return nil
	}
	return bytes.Fields(line[bytes.LastIndexByte(line, ')')+1:])
}

func lookUp(pid int) (relative, bool) {
	fields := stat(strconv.Itoa(pid))
	if len(fields) <= statBegan {
		return relative{}, false
	}
	parent, err1 := strconv.Atoi(string(fields[statParent]))
	group, err2 := strconv.Atoi(string(fields[statGroup]))
	return relative{pid, parent, group, string(fields[statBegan])}, err1 == nil && err2 == nil
}
