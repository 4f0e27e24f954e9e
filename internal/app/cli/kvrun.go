package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
)

// runFlags are the flags of kv watch that need a command.
var runFlags = []string{"run-timeout", "settle"}

// kvWatchAndRun is kv watch with the command in c.rest.
func kvWatchAndRun(c *session) error {
	for _, flag := range []string{"since", "count", "initial", "exact", "keys-only", "meta"} {
		if c.IsSet(flag) {
			return usage(fmt.Errorf("--%s cannot be used with a command, which always gets all present keys; %s", flag, seeHelp(c.Context)))
		}
	}
	for _, flag := range runFlags {
		if d := c.Duration(flag); d < 0 {
			return usage(fmt.Errorf("--%s must not be negative, but is %v", flag, d))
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
	r := &runner{options: lockrun.Options{Command: c.rest, Environ: c.environ, Log: c.log}}
	return watchWithCommand(c, r.run)
}

// runner runs the command of kv watch.
type runner struct {
	options lockrun.Options
	// started is set once the command has started. From then on, a failure to start it is only a failed run.
	started bool
}

// run implements runFunc. It passes a terminating signal on, waits for the command, and then ends the process by that signal.
func (r *runner) run(ctx context.Context, input *os.File) (failure, final error) {
	result, err := lockrun.Run(ctx, r.options, input)
	r.started = r.started || result.Started
	switch {
	case result.Signal != 0:
		return nil, raise(result.Signal)
	case !r.started && err == nil: // The runner has printed the cause.
		return nil, exit.With(result.Status, nil)
	case !r.started:
		return nil, err
	case err != nil:
		return fmt.Errorf("the command has failed: %w", err), nil
	case result.Status != 0:
		return fmt.Errorf("the command has failed: exit status %d", result.Status), nil
	}
	return nil, nil
}
