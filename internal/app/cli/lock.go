package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
)

const graceDefault = 5 * time.Second // capped at a third of the TTL

const lockDescription = `The command inherits standard input, output and error and receives forwarded signals. No shell is involved.
Its environment has KAHUNA_LOCK_NAME, KAHUNA_LOCK_TOKEN (the fencing token: pass it to the protected
resource), KAHUNA_LOCK_OWNER and KAHUNA_LOCK_TTL_MS. Several locks are acquired all or nothing.

In the foreground of a terminal, SIGINT and SIGQUIT are not forwarded, because the terminal already
delivers them to the command. Send SIGTERM to stop it from another process.

The lease is renewed every third of its TTL. If it cannot be renewed, the command and its descendants get
SIGTERM, then SIGKILL after the grace period, before the lease expires. Processes that outlive a command
that exits on its own are not stopped and no longer protected.

kill -9 of kahuna lock kills the command (on Linux) but not its descendants, which continue without the
lock. End scripts with exec, or check the fencing token in the protected resource.

Exit codes: the command's own; 128+n if signal n killed it; 126 or 127 if it could not be started;
75 (or -E) held by another owner; 74 lock lost and command stopped; 69 no server reachable;
64 invalid command line; 65 rejected by the server; 77 permission denied.

EXAMPLES:
   kahuna lock nightly-backup -- /usr/local/bin/backup        # at most one at a time, others fail with 75
   kahuna lock deploy --wait 10m -- ./deploy.sh production    # one after the other
   kahuna lock reports --permits 3 --wait 1h -- ./report      # at most three at a time`

func (p program) lockCommand() *cli.Command {
	flags := append([]cli.Flag{
		&cli.DurationFlag{Name: "wait", Usage: "how long to wait for locks held by other owners", DefaultText: "try once"},
		&cli.DurationFlag{Name: "ttl", Usage: "lease duration: how long the locks stay held if this process dies", Value: client.TTLDefault},
		&cli.BoolFlag{Name: "shared", Usage: "acquire the locks in shared mode"},
		&cli.UintFlag{Name: "permits", Usage: "use the lock as a semaphore with this many permits; all holders must pass the same number", DefaultText: "exclusive"},
		&cli.StringFlag{Name: "owner", Usage: "owner ID; a restarted job with the same ID gets its locks back immediately. Never share an ID between concurrent jobs", DefaultText: "HOST:PID:RANDOM"},
		graceFlag(), onLostFlag("lock"),
		&cli.IntFlag{Name: "E", Usage: "exit code when another owner holds a lock", Value: exit.Busy},
	}, clientFlags()...)
	command := clientCommand("lock", "NAME... [options] -- COMMAND [ARGUMENT...]", "run a command while holding locks", flags, p.lock)
	command.Description = lockDescription
	return command
}

func graceFlag() cli.Flag {
	return &cli.DurationFlag{Name: "grace", Usage: "time between SIGTERM and SIGKILL, at most half of the ttl", DefaultText: "5s, at most a third of the ttl"}
}

func onLostFlag(noun string) cli.Flag {
	return &cli.StringFlag{Name: "on-lost", Usage: "action when the " + noun + " is lost: term, kill or continue", Value: string(lockrun.Term)}
}

func (p program) lock(c *cli.Context, names, command []string) error {
	r := client.LockRequest{Names: distinct(names), Owner: c.String("owner"), Wait: c.Duration("wait"),
		Shared: c.Bool("shared"), Permits: int(c.Uint("permits"))}
	if err := checkLock(c, r); err != nil {
		return usage(fmt.Errorf("%w; see kahuna lock --help", err))
	}
	o, err := p.runOptions(c, command)
	if err != nil {
		return err
	}
	status, err := lockrun.Lock(c.Context, o, r)
	return runResult(status, err, c.Int("E"))
}

// runOptions returns the options that kahuna lock and kahuna lease share.
func (p program) runOptions(c *cli.Context, command []string) (lockrun.Options, error) {
	grace := min(graceDefault, c.Duration("ttl")/3)
	if c.IsSet("grace") {
		grace = c.Duration("grace")
	}
	o := lockrun.Options{
		TTL:     c.Duration("ttl"),
		Command: command, Environ: p.environ, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		Grace: grace, OnLost: lockrun.OnLost(c.String("on-lost")), Log: p.log,
	}
	if err := checkRun(o); err != nil {
		return o, usage(fmt.Errorf("%w; see kahuna %s --help", err, c.Command.Name))
	}
	var err error
	o.Client, err = p.clientOptions(c)
	// The command must reach the same database in the same way.
	if addr := p.option(c, "addr"); strings.Contains(addr, "://") {
		o.Addr = addr
	}
	if c.IsSet("db") {
		o.Addr = urlDatabase.ReplaceAllString(o.Addr, "$1")
		o.Environ = append(slices.Clip(o.Environ), "KAHUNA_DB="+c.String("db"))
	}
	return o, err
}

func checkLock(c *cli.Context, r client.LockRequest) error {
	switch {
	case len(r.Names) == 0:
		return errors.New("missing lock name")
	case r.Wait < 0:
		return errors.New("--wait must not be negative")
	case r.Shared && c.IsSet("permits"):
		return errors.New("--shared and --permits cannot be used together")
	case c.IsSet("permits") && r.Permits < 1:
		return errors.New("--permits must be at least 1")
	case c.Int("E") < 0 || c.Int("E") > 255:
		return errors.New("-E must be from 0 to 255")
	}
	return nil
}

func checkRun(o lockrun.Options) error {
	switch {
	case len(o.Command) == 0:
		return errors.New("missing command: put it after --")
	case o.TTL < client.TTLMin:
		return fmt.Errorf("--ttl must be at least %v", client.TTLMin)
	case o.Grace < 0:
		return errors.New("--grace must not be negative")
	case o.Grace > o.TTL/2:
		return fmt.Errorf("--grace must be at most half of --ttl, here %v", o.TTL/2)
	}
	switch o.OnLost {
	case lockrun.Term, lockrun.Kill, lockrun.Continue:
		return nil
	}
	return fmt.Errorf("--on-lost must be term, kill or continue, not %q", o.OnLost)
}

// distinct removes duplicates from names and keeps their order.
func distinct(names []string) (all []string) {
	seen := map[string]bool{}
	for _, name := range names {
		if !seen[name] {
			all = append(all, name)
		}
		seen[name] = true
	}
	return all
}

// runResult converts the results of lockrun.Lock or lockrun.Lease to an exit code.
func runResult(status int, err error, held int) error {
	var (
		heldErr  *lockrun.HeldError
		lostErr  *lockrun.LostError
		startErr *lockrun.StartError
		signaled *lockrun.SignalError
	)
	switch {
	case err == nil && status != 0:
		return exit.With(status, nil)
	case errors.As(err, &heldErr):
		return exit.With(held, err)
	case errors.As(err, &lostErr) || errors.Is(err, client.ErrLost):
		return exit.With(exit.Lost, err)
	case errors.As(err, &signaled):
		return exit.With(128+int(signaled.Signal), nil)
	case errors.As(err, &startErr) && (errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist)):
		return exit.With(exit.NotFound, err)
	case errors.As(err, &startErr):
		return exit.With(exit.CannotRun, err)
	case client.Uncertain(err):
		return exit.With(exit.Unavailable, err)
	}
	return clientFailure(err)
}
