package lockrun

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"kahuna/internal/app/exit"
)

// process is the running command and its descendants.
//
// Without a terminal, the command leads its own process group, so that signals reach all of it. On
// a terminal it shares this process's group. Otherwise it could not read from the terminal, and it
// would not get signals together with the rest of the script or pipeline. To stop the command, its
// descendants are therefore found in the process table, which also covers those that created their
// own groups. This process adopts their orphans and reaps all its children, so it can run only one
// command at a time.
type process struct {
	cmd      *exec.Cmd
	group    bool // the command leads its own process group
	tree     tree
	ended    chan struct{}
	result   syscall.WaitStatus // set before ended is closed
	adoptErr error              // why this process cannot adopt orphans, or nil
}

// start starts a command. Its error has the exit code that a shell would give.
func start(cmd *exec.Cmd, group, orphan bool) (*process, error) {
	p := &process{cmd: cmd, group: group, tree: newTree(), ended: make(chan struct{})}
	p.adoptErr = adoptOrphans()
	cmd.SysProcAttr = attributes(group, orphan)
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
	err := <-started
	if err == nil {
		return p, nil
	}
	code := exit.CannotRun
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		code = exit.NotFound
	}
	return nil, exit.With(code, fmt.Errorf("cannot run the command: %w", err))
}

// reap collects exited children until the command is one of them.
func (p *process) reap() {
	for {
		pid, err := syscall.Wait4(-1, &p.result, 0, nil)
		if pid == p.cmd.Process.Pid {
			close(p.ended)
			return
		}
		if err != nil && err != syscall.EINTR {
			panic(fmt.Errorf("cannot wait for the command: %w", err)) // Only reap waits for children.
		}
	}
}

// end returns a channel that is closed when the command has exited.
func (p *process) end() <-chan struct{} { return p.ended }

// signal sends s to the command, or to its group if it has its own. It ignores exited processes.
func (p *process) signal(s syscall.Signal) {
	if p.group {
		syscall.Kill(-p.cmd.Process.Pid, s)
		return
	}
	p.cmd.Process.Signal(s)
}

// terminate sends SIGTERM to the command and its descendants, and resumes stopped ones.
func (p *process) terminate() {
	for _, r := range p.tree.members(nil) {
		signaledBelow := r.pid == p.cmd.Process.Pid || p.group && r.group == p.cmd.Process.Pid
		if !signaledBelow {
			r.signal(syscall.SIGTERM)
			r.signal(syscall.SIGCONT)
		}
	}
	p.signal(syscall.SIGTERM)
	p.signal(syscall.SIGCONT)
}

// kill kills the command and its descendants, even if the command has already exited. It stops all of
// them first, so that none reacts to the death of another. Only SIGKILL cancels a fork in progress.
func (p *process) kill() {
	p.signalAll(syscall.SIGSTOP)
	p.signalAll(syscall.SIGKILL)
	p.signal(syscall.SIGKILL)
}

// signalAll sends s to the members of the tree, until it finds no new one that accepts signals.
func (p *process) signalAll(s syscall.Signal) {
	signaled := map[int]bool{}
	for more := true; more; {
		more = false
		for _, r := range p.tree.members(signaled) {
			signaled[r.pid] = true
			more = r.signal(s) != syscall.EPERM || more
		}
	}
}

// status returns the command's exit status as a shell reports it.
func (p *process) status() int {
	if p.result.Signaled() {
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
