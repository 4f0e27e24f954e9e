package framework

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Process is a child process that is running or has exited.
type Process struct {
	cmd   *exec.Cmd
	ended chan struct{}
}

// StartProcess starts cmd. If logPath is not empty, the output is appended to that file.
func StartProcess(cmd *exec.Cmd, logPath string) (*Process, error) {
	if logPath != "" {
		log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = processAttr(false)
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, ended: make(chan struct{})}
	go func() {
		cmd.Wait() // State has the result
		close(p.ended)
	}()
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Ended is closed when the process has exited and all its output has been read.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// State returns how the process exited. It is valid once Ended is closed.
func (p *Process) State() *os.ProcessState { return p.cmd.ProcessState }

// Signal sends a signal to the process.
func (p *Process) Signal(sig syscall.Signal) error { return p.cmd.Process.Signal(sig) }

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() {
	p.cmd.Process.Kill() // fails if it has exited
	<-p.ended
}

// WaitExit waits until the process exits. After limit it ends the process and returns an error. A Go
// program then prints its goroutines, which show where it hangs.
func (p *Process) WaitExit(limit time.Duration) error {
	select {
	case <-p.ended:
		return nil
	case <-time.After(limit):
	}
	p.Signal(syscall.SIGQUIT) // fails if it has exited
	select {
	case <-p.ended:
	case <-time.After(2 * time.Second):
		p.Kill()
	}
	return fmt.Errorf("process %d did not exit within %v", p.PID(), limit)
}
