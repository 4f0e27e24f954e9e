package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"kahuna/internal/app/lockrun"
	"kahuna/internal/app/lockrun/proctree"
)

// kvWatchAndRun is kv watch with the command in c.rest.
func kvWatchAndRun(c *session) error {
	for _, flag := range []string{"since", "count", "initial", "exact", "keys-only", "meta"} {
		if c.IsSet(flag) {
			return usage(fmt.Errorf("--%s cannot be used with a command, which always gets all present keys; %s", flag, seeHelp(c.Context)))
		}
	}
	if _, err := exec.LookPath(c.rest[0]); err != nil && !errors.Is(err, exec.ErrDot) {
		return lockrun.CannotRun(err)
	}
	if err := c.Set("json", "true"); err != nil {
		return err
	}
	if err := c.chooseServerForMany(); err != nil {
		return err
	}
	r := &runner{invocation: c.invocation}
	return watchWithCommand(c, r.run)
}

// runner runs the command of kv watch. It does not use proctree.Start, which reaps all children of this process until
// none is left: after a run that starts a daemon, it would take the exit status of the next run.
type runner struct {
	*invocation
	// started is set once the command has started. From then on, a failure to start it is only a failed run.
	started bool
}

// run runs the command once. It passes a terminating signal on, waits for the command, and then ends the process by
// that signal. failure describes a failed run, and final is an error that ends the watch.
func (r *runner) run(input *os.File) (failure, final error) {
	cmd := exec.Command(r.rest[0], r.rest[1:]...)
	if errors.Is(cmd.Err, exec.ErrDot) { // If PATH contains ".", follow it, as a shell does.
		cmd.Err = nil
	}
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = r.environ, input, r.out, r.log
	cmd.SysProcAttr = proctree.Attributes(!lockrun.OnTerminal(), false)
	signals := make(chan os.Signal, 4)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	runtime.LockOSThread() // The command is killed when the thread that has started it exits.
	defer runtime.UnlockOSThread()
	var received os.Signal
	failure = cmd.Start()
	if failure == nil {
		r.started = true
		received, failure = waitAndForward(cmd, signals)
	}
	signal.Stop(signals)
	if len(signals) > 0 {
		received = <-signals
	}
	switch {
	case received != nil:
		return nil, raise(received)
	case !r.started:
		return nil, lockrun.CannotRun(failure)
	case failure != nil:
		return fmt.Errorf("the command has failed: %w", failure), nil
	}
	return nil, nil
}

// waitAndForward waits for cmd, and sends signals to it, or to its process group if it has its own. It returns the last one.
func waitAndForward(cmd *exec.Cmd, signals <-chan os.Signal) (last os.Signal, err error) {
	target := cmd.Process.Pid
	if cmd.SysProcAttr.Setpgid {
		target = -target
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case last = <-signals:
			syscall.Kill(target, last.(syscall.Signal)) // fails only if the command has just exited
		case err := <-exited:
			return last, err
		}
	}
}
