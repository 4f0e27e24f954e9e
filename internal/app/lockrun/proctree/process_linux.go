package proctree

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Attributes optionally gives the command its own process group. Unless orphan is set, the command
// dies with this process.
func Attributes(group, orphan bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: group}
	if !orphan {
		a.Pdeathsig = syscall.SIGKILL
	}
	return a
}

// isHelper reports whether r is a guardian or a witness.
func isHelper(r descendant) bool {
	environ, _ := os.ReadFile("/proc/" + strconv.Itoa(r.pid) + "/environ") // empty for another user's process
	return string(environ) == HelperEnviron+"\x00"
}

// signal sends s if the process still exists.
func (r descendant) signal(s syscall.Signal) error {
	now, ok := lookUp(r.pid)
	if !ok || now.began != r.began {
		return syscall.ESRCH
	}
	return syscall.Kill(r.pid, s)
}

// CurrentMoment returns the present moment, or the zero moment if the kernel does not show it.
func CurrentMoment() Moment {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) != nil {
		return Moment{}
	}
	// Both files end with the last PID. Some kernels lack the first, and some containers emulate the second.
	for _, path := range []string{"/proc/sys/kernel/ns_last_pid", "/proc/loadavg"} {
		line, _ := os.ReadFile(path) // empty on error
		last := bytes.TrimSpace(line[bytes.LastIndexByte(line, ' ')+1:])
		if pid, err := strconv.Atoi(string(last)); err == nil && pid > 0 {
			return Moment{Ticks: now.Nano() / int64(tick), LastPID: pid}
		}
	}
	return Moment{}
}

// awaitChild waits until a child has exited or none is left, and leaves the child in the process table.
func awaitChild() {
	var info unix.Siginfo
	for unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
	}
}

// tree is the set of this process's descendants, except those that it inherited through exec.
type tree struct {
	inherited map[processID]bool
}

// adoptOrphans makes this process the parent of its descendants' orphans, which keeps them in the tree.
func adoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// newTree returns an empty tree. The current descendants count as inherited.
func newTree() tree {
	t := tree{inherited: map[processID]bool{}}
	_, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
	if err != syscall.ECHILD { // Without children, there is no need to read the process table.
		for _, r := range t.members(nil, nil) {
			t.inherited[r.id()] = true
		}
	}
	return t
}

// members returns the members whose PIDs are not in known. It also searches below the known ones,
// which can leave the process table while it is read. Unless omit is nil, it selects subtrees to leave out.
func (t tree) members(known map[int]bool, omit func(descendant) bool) (found []descendant) {
	table, parents := children(), slices.AppendSeq([]int{os.Getpid()}, maps.Keys(known))
	for i := 0; i < len(parents); i++ {
		for _, r := range table[parents[i]] {
			if !t.inherited[r.id()] && !known[r.pid] && (omit == nil || !omit(r)) {
				found, parents = append(found, r), append(parents, r.pid)
			}
		}
	}
	return found
}

// hasTable reports whether /proc is mounted, and belongs to the PID namespace of this process.
func hasTable() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

// inTable reports whether the process table shows a process. The mount option hidepid hides those of other users.
func inTable(pid int) bool {
	_, found := lookUp(pid)
	return found && hasTable()
}

// children returns the process table, indexed by parent PID.
func children() map[int][]descendant {
	table := map[int][]descendant{}
	if !hasTable() {
		return table
	}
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

// subtree returns a process and its descendants, parents first, without nested jobs. Its cost does not grow with the
// number of unrelated processes. ok is false if the kernel does not list the children of the process.
func subtree(pid int) (members []descendant, ok bool) {
	root, found := lookUp(pid)
	if !found || isHelper(root) {
		return nil, false
	}
	members, ok = descendantsOf(pid)
	return append([]descendant{root}, members...), ok
}

// descendantsOf is subtree without the process itself.
func descendantsOf(pid int) (members []descendant, ok bool) {
	if !hasTable() {
		return nil, false
	}
	tasks := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, _ := os.ReadDir(tasks) // empty if the process has ended
	for _, thread := range threads {
		list, err := os.ReadFile(tasks + thread.Name() + "/children")
		ok = ok || err == nil
		for field := range strings.FieldsSeq(string(list)) {
			child, _ := strconv.Atoi(field)
			below, _ := subtree(child)
			members = append(members, below...)
		}
	}
	return members, ok
}

// Positions in /proc/PID/stat after the name of the command, which ends with the last parenthesis.
const (
	statParent  = 1
	statGroup   = 2
	statSession = 3
	statBegan   = 19
	statIgnored = 30 // a bit for each ignored signal
	statCaught  = 31 // a bit for each signal with a handler
)

// stat returns the command name in /proc/PID/stat and the fields after it, or no fields if there is no such process.
func stat(pid int) (name string, fields []string) {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	first, last := bytes.IndexByte(line, '('), bytes.LastIndexByte(line, ')')
	if err != nil || last <= first {
		return "", nil
	}
	return string(line[first+1 : last]), strings.Fields(string(line[last+1:]))
}

func lookUp(pid int) (descendant, bool) {
	name, fields := stat(pid)
	if len(fields) <= statCaught {
		return descendant{}, false
	}
	parent, parentErr := strconv.Atoi(fields[statParent])
	group, groupErr := strconv.Atoi(fields[statGroup])
	session, sessionErr := strconv.Atoi(fields[statSession])
	began, beganErr := strconv.ParseInt(fields[statBegan], 10, 64)
	ignored, _ := strconv.ParseUint(fields[statIgnored], 10, 64) // empty if malformed
	caught, _ := strconv.ParseUint(fields[statCaught], 10, 64)
	r := descendant{pid: pid, parent: parent, group: group, session: session, name: name, began: began,
		ignored: signalSet(ignored), caught: signalSet(caught)}
	return r, errors.Join(parentErr, groupErr, sessionErr, beganErr) == nil
}
