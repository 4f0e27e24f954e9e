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
// own groups.
type process struct {
	cmd      *exec.Cmd
	group    bool // the command leads its own process group
	ended    chan struct{}
	signaled []descendant // its descendants when terminate was called
}

// start starts a command. Its error has the exit code that a shell would give.
func start(cmd *exec.Cmd, group, orphan bool) (*process, error) {
	p := &process{cmd: cmd, group: group, ended: make(chan struct{})}
	cmd.SysProcAttr = attributes(group, orphan)
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			cmd.Wait() // ProcessState has the result
			close(p.ended)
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
	p.signaled = family(p.cmd.Process.Pid)
	for _, r := range p.signaled {
		if !p.group || !r.in(p.cmd.Process.Pid) { // group members are signalled once, below
			r.signal(syscall.SIGTERM)
			r.signal(syscall.SIGCONT)
		}
	}
	p.signal(syscall.SIGTERM)
	p.signal(syscall.SIGCONT)
}

// kill kills the command and its descendants, even if the command has already exited.
func (p *process) kill() {
	for _, r := range freeze(p.stopped(), p.signaled) {
		r.signal(syscall.SIGKILL)
	}
	p.signal(syscall.SIGKILL)
}

// noProcess is a PID that matches no process.
const noProcess = -1

// stopped stops the command and returns its PID. After it has exited, the PID may have been reused,
// so stopped returns noProcess.
func (p *process) stopped() int {
	select {
	case <-p.ended:
		return noProcess
	default:
		p.cmd.Process.Signal(syscall.SIGSTOP) // keeps it from forking
		return p.cmd.Process.Pid
	}
}

// status returns the command's exit status as a shell reports it.
func (p *process) status() int {
	state := p.cmd.ProcessState
	if w, ok := state.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		return 128 + int(w.Signal())
	}
	return state.ExitCode()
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
