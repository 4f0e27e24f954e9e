package lockrun

import (
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"time"
)

const (
	// pollInterval is the time between two checks for the end of processes that are not children.
	pollInterval = 20 * time.Millisecond
	// stopTimeout bounds a broadcast's wait for processes to stop. A child that is forked later misses the
	// signal, but remains part of the job.
	stopTimeout = 40 * time.Millisecond
)

// process is a running command and its descendants.
//
// Without a terminal, the user's command leads its own process group. On a terminal it shares the
// holder's group. Otherwise it could not read from the terminal, and it would not get signals together
// with the rest of the script or pipeline. Descendants are found in the process table, which also
// covers those that created their own groups or sessions. This process adopts their orphans and
// reaps all its children, so it can run only one command at a time.
type process struct {
	cmd  *exec.Cmd
	tree tree
	// sharedGroup is the process group from which the command was started. It also has unrelated members.
	sharedGroup int
	exited      chan struct{}      // closed when the command has exited
	ended       chan struct{}      // closed when its descendants have exited too
	result      syscall.WaitStatus // set before exited is closed
	adoptErr    error              // why this process cannot adopt orphans, or nil
}

// start starts a command, which must have a SysProcAttr.
func start(cmd *exec.Cmd) (*process, error) {
	p := &process{cmd: cmd, tree: newTree(), sharedGroup: syscall.Getpgrp(), exited: make(chan struct{}), ended: make(chan struct{})}
	p.adoptErr = adoptOrphans()
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
		defer runtime.UnlockOSThread()
		err := cmd.Start()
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

// reap collects exited children until there is none.
func (p *process) reap() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if err == syscall.ECHILD {
			break
		}
		if pid == p.cmd.Process.Pid && !p.hasExited() {
			p.result = status
			close(p.exited)
		}
	}
	// Where orphans cannot be adopted, they are still in the command's group.
	for p.cmd.SysProcAttr.Setpgid && syscall.Kill(-p.cmd.Process.Pid, 0) == nil && !p.groupEnded() {
		time.Sleep(pollInterval)
	}
	close(p.ended)
}

func (p *process) exit() <-chan struct{} { return p.exited }
func (p *process) end() <-chan struct{}  { return p.ended }

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// signal sends s to the command, or to its group if it has its own. It ignores exited processes.
func (p *process) signal(s syscall.Signal) {
	switch {
	case p.cmd.SysProcAttr.Setpgid && !p.groupEnded():
		syscall.Kill(-p.cmd.Process.Pid, s)
	case !p.hasExited():
		p.cmd.Process.Signal(s)
	}
}

// groupEnded reports whether the command's group is known to be empty. An unrelated group may then have its ID.
func (p *process) groupEnded() bool {
	inGroup := func(r descendant) bool { return r.group == p.cmd.Process.Pid }
	return p.hasExited() && p.adoptErr == nil && hasTable() && !slices.ContainsFunc(p.tree.members(nil, nil), inGroup)
}

// broadcast sends s once to the command and to each descendant, and resumes stopped ones. If delivered is set, it
// omits the shared group. It also omits the job of a nested holder, which forwards the signal itself.
//
// A signal to a group includes a child that is just being forked. The members of the shared group must be
// signaled one by one, so they are stopped first. Parents get s before their children and resume after them,
// so that a script does not go on to its next step.
func (p *process) broadcast(s syscall.Signal, delivered bool) {
	// The command's own group is stopped before the process table is read. If it has got s from elsewhere too,
	// as under systemd, it then has no time to start a cleanup that this copy would end.
	if p.cmd.SysProcAttr.Setpgid {
		p.signal(syscall.SIGSTOP)
		defer p.signal(syscall.SIGCONT)
	}
	deadline := time.Now().Add(stopTimeout)
	members := p.visit(isHelper, func(r descendant) bool {
		return r.group == p.sharedGroup && !delivered && r.stop(deadline) != syscall.EPERM
	})
	if len(members) == 0 && (p.cmd.SysProcAttr.Setpgid || !delivered) { // There may be no process table.
		p.signal(s)
		p.signal(syscall.SIGCONT)
	}
	var groups []int
	for _, r := range members {
		switch {
		case r.group != p.sharedGroup && r.group > 1: // kill(2) gives 0 and -1 other meanings.
			if !slices.Contains(groups, r.group) {
				groups = append(groups, r.group)
				syscall.Kill(-r.group, s)
			}
		case !delivered:
			r.signal(s)
		}
	}
	for _, r := range slices.Backward(members) {
		r.signal(syscall.SIGCONT)
	}
}

// terminateBackground sends SIGTERM to the descendants that a script has started with &, which ignore Ctrl-C.
func (p *process) terminateBackground() {
	for _, r := range p.tree.members(nil, isHelper) {
		if r.background {
			r.signal(syscall.SIGTERM)
		}
	}
}

// kill kills the command and its descendants, even if the command has already exited. It stops all of
// them first, so that none reacts to the death of another. Only SIGKILL cancels a fork in progress.
func (p *process) kill() {
	p.visit(nil, func(r descendant) bool { return r.signal(syscall.SIGSTOP) != syscall.EPERM })
	p.visit(nil, func(r descendant) bool { return r.signal(syscall.SIGKILL) != syscall.EPERM })
	p.signal(syscall.SIGKILL)
}

// visit calls signal once for each member of the tree, parents first, and returns the members. It reads the process
// table again as long as signal reports that it has reached a process, which may have forked meanwhile.
func (p *process) visit(omit, signal func(descendant) bool) (all []descendant) {
	known := map[int]bool{}
	for more := true; more; {
		more = false
		for _, r := range p.tree.members(known, omit) {
			known[r.pid] = true
			all = append(all, r)
			more = signal(r) || more
		}
	}
	return all
}

// remaining returns the PIDs of the members of the tree.
func (p *process) remaining() (pids []int) {
	for _, r := range p.tree.members(nil, nil) {
		pids = append(pids, r.pid)
	}
	return pids
}

// signaled reports whether a signal has ended the command, which must have exited.
func (p *process) signaled() bool { return p.result.Signaled() }

// status returns the command's exit status as a shell reports it.
func (p *process) status() int {
	if p.signaled() {
		return 128 + int(p.result.Signal())
	}
	return p.result.ExitStatus()
}

// onTerminal reports whether this process has a controlling terminal.
func onTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	tty.Close()
	return true
}
