package proctree

import (
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pollInterval is the time between two checks for the end of processes that are not children.
const pollInterval = 20 * time.Millisecond

// Process is a running command and its descendants.
//
// Without a terminal, the user's command leads its own process group. On a terminal it shares the
// holder's group. Otherwise it could not read from the terminal, and it would not get signals together
// with the rest of the script or pipeline. Descendants are found in the process table, which also
// covers those that created their own groups or sessions. This process adopts their orphans and
// reaps all its children, so it can run only one command at a time.
type Process struct {
	cmd  *exec.Cmd
	tree tree
	// sharedGroup is the process group from which the command was started. It also has unrelated members.
	sharedGroup int
	session     int                // the session from which the command was started
	stderr      string             // identifies the standard error with which the command was started
	exited      chan struct{}      // closed when the command has exited
	ended       chan struct{}      // closed when its descendants have exited too
	result      syscall.WaitStatus // set before exited is closed
	adoptErr    error              // why this process cannot adopt orphans, or nil

	// exitedAt is the moment of the command's exit, and ignoredAtExit has the signals that it
	// ignored then. Both are set before exited is closed.
	exitedAt      Moment
	ignoredAtExit signalSet
	// signalsAtExit is cancellation.signals when the command exited.
	signalsAtExit signalSet

	cancellation cancellation
	// sessions has the results of SampleSessions.
	sessions map[int]sessionSamples
	// terminated has the times at which groups, other than the command's, have got SIGTERM.
	terminated map[int]time.Time
	// interrupted has the terminated groups that have also got SIGINT.
	interrupted map[int]bool
	// reached has the processes that were signaled singly and did not ignore the signal.
	reached map[processID]bool
	// stepChildren has the processes that were seen as children of leftovers.
	stepChildren map[processID]bool
	// readers has the processes that read the output of spared daemons.
	readers map[processID]bool
	// daemonsFrom is the moment after which a process that the command has started is a daemon.
	daemonsFrom Moment
	// sparing is set while the command's daemons are no part of the job.
	sparing bool
}

// latest is the Process whose command was started last. Its mutex is held from before that start until the field is set.
var latest struct {
	sync.Mutex
	p *Process
}

// Start starts a command, which must have a SysProcAttr. The daemons of an earlier command may still run. They are no
// part of the new Process, but it takes over their reaping.
func Start(cmd *exec.Cmd) (*Process, error) {
	p := &Process{cmd: cmd, tree: newTree(), sharedGroup: syscall.Getpgrp(), exited: make(chan struct{}), ended: make(chan struct{}),
		terminated: map[int]time.Time{}, interrupted: map[int]bool{}, reached: map[processID]bool{}, stepChildren: map[processID]bool{}}
	p.session, _ = unix.Getsid(0) // cannot fail for the calling process
	if f, ok := cmd.Stderr.(*os.File); ok {
		p.stderr = identify(f)
	}
	p.adoptErr = adoptOrphans()
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
		defer runtime.UnlockOSThread()
		latest.Lock()
		err := cmd.Start()
		if err == nil {
			latest.p = p
		}
		latest.Unlock()
		started <- err
		if err == nil {
			p.reap()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// reap collects exited children until there is none, or until a later Process has taken over.
func (p *Process) reap() {
	for {
		awaitChild()
		command, _ := lookUp(p.cmd.Process.Pid) // Wait4 removes the entry.
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if err == syscall.ECHILD {
			break
		}
		if recordExit(pid, status, command.ignored) != p {
			return
		}
	}
	// Where orphans cannot be adopted, they are still in the command's group.
	for p.cmd.SysProcAttr.Setpgid && syscall.Kill(-p.cmd.Process.Pid, 0) == nil && !p.groupEnded() {
		time.Sleep(pollInterval)
	}
	close(p.ended)
}

// recordExit records the exit of a child if that is the command of the latest Process, and returns that Process. The
// reaper of an earlier one can have collected the child.
func recordExit(pid int, status syscall.WaitStatus, ignored signalSet) *Process {
	latest.Lock()
	defer latest.Unlock()
	p := latest.p
	if pid == p.cmd.Process.Pid && !p.hasExited() {
		p.result = status
		p.exitedAt = CurrentMoment()
		p.ignoredAtExit = ignored
		close(p.exited)
	}
	return p
}

// AdoptError returns why this process cannot adopt orphans, or nil.
func (p *Process) AdoptError() error { return p.adoptErr }

// Exited returns a channel that is closed when the command has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Ended returns a channel that is closed when the command and its descendants have exited.
func (p *Process) Ended() <-chan struct{} { return p.ended }

func (p *Process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Signal sends s to the command, or to its group if it has its own. It ignores exited processes.
func (p *Process) Signal(s syscall.Signal) {
	switch {
	case p.cmd.SysProcAttr.Setpgid && !p.groupEnded():
		syscall.Kill(-p.cmd.Process.Pid, s)
	case !p.hasExited():
		p.cmd.Process.Signal(s)
	}
}

// groupEnded reports whether the command's group is known to be empty. An unrelated group may then have its ID.
func (p *Process) groupEnded() bool {
	inGroup := func(r descendant) bool { return r.group == p.cmd.Process.Pid }
	return p.hasExited() && p.adoptErr == nil && hasTable() && !slices.ContainsFunc(p.tree.members(nil, nil), inGroup)
}

// Kill kills the command and its descendants, even if the command has already exited.
func (p *Process) Kill() {
	p.killMembers(nil)
	p.Signal(syscall.SIGKILL)
}

// killMembers kills the members of the tree, except the subtrees that omit selects. It stops all of
// them first, so that none reacts to the death of another. Only SIGKILL cancels a fork in progress.
func (p *Process) killMembers(omit func(descendant) bool) {
	p.signalMembers(syscall.SIGSTOP, omit)
	p.signalMembers(syscall.SIGKILL, omit)
}

// signalMembers sends s once to each member, parents first. It reads the process table again as
// long as it has reached a process, which may have forked meanwhile.
func (p *Process) signalMembers(s syscall.Signal, omit func(descendant) bool) {
	known := map[int]bool{}
	for more := true; more; {
		more = false
		for _, r := range p.tree.members(known, omit) {
			known[r.pid] = true
			if r.signal(s) != syscall.EPERM {
				more = true
			}
		}
	}
}

// Signaled reports whether a signal has ended the command, which must have exited.
func (p *Process) Signaled() bool { return p.result.Signaled() }

// Status returns the command's exit status as a shell reports it.
func (p *Process) Status() int {
	if p.Signaled() {
		return 128 + int(p.result.Signal())
	}
	return p.result.ExitStatus()
}
