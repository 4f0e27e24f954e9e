package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
	"kahuna/internal/base/text"
)

const lockDescription = `The command inherits standard input, output and error and receives forwarded signals. No shell is involved.
Its environment has KAHUNA_LOCK_NAME, KAHUNA_LOCK_TOKEN (the fencing token: pass it to the protected
resource), KAHUNA_LOCK_OWNER and KAHUNA_LOCK_TTL_MS. Several locks are acquired all or nothing.

The job is the command with everything that it has started. SIGTERM, SIGINT, SIGHUP and SIGQUIT reach the
command's process group. Once the command has exited, the job's other groups get SIGTERM, and the lock is
kept until the whole job has ended. Another Ctrl-C then kills what remains. Daemons keep running, without
the lock, if the command exits with 0 or was not signaled. Start a service with setsid to make it a daemon.

The lock is renewed every third of its TTL. If it cannot be renewed, the job gets SIGTERM, then SIGKILL after
the grace period, before the lock expires. If kahuna lock is killed, the job is killed too.
On macOS, the job is only the command's process group, and on a terminal only the command.

In the job, kahuna kv set --if-held and kahuna kv del --if-held write only while the locks are held.
To fence other writes, such as HSET, see kahuna cli help LOCKASSERT.

To elect a leader, run the same command with --wait forever on several machines: one runs, and the next takes over
when it ends. After 30s, a waiter names the holder. kahuna locks shows who holds a lock and for how long,
and kahuna cli LOCKBREAK NAME frees a stuck one.

Exit codes: the command's own; 128+n if signal n killed it; 126 or 127 if it could not be started;
75 (or -E) held by another owner; 74 lock lost and command stopped; 69 no server reachable;
64 invalid command line; 65 rejected by the server; 77 permission denied.

EXAMPLES:
   kahuna lock nightly-backup -- /usr/local/bin/backup        # at most one at a time, others fail with 75
   kahuna lock deploy --wait 10m -- ./deploy.sh production    # one after the other
   kahuna lock reports --permits 3 --wait 1h -- ./report      # at most three at a time`

func lockCommand() *cli.Command {
	flags := append([]cli.Flag{
		&cli.GenericFlag{Name: "wait", Usage: "how long to wait for locks held by other owners: a `DURATION`, or forever, which also outlasts any outage", Value: new(waitTime), DefaultText: "try once"},
		&cli.DurationFlag{Name: "ttl", Usage: "time to live: how long the locks stay held if this process dies", Value: lockrun.TTLDefault},
		&cli.BoolFlag{Name: "shared", Usage: "acquire the locks in shared mode"},
		&cli.UintFlag{Name: "permits", Usage: "use the lock as a semaphore with this many permits; all holders must pass the same number", DefaultText: "exclusive"},
		&cli.StringFlag{Name: "owner", Usage: "owner ID; a restarted job with the same ID gets its locks back immediately. Never share an ID between concurrent jobs", DefaultText: "HOST:PID:RANDOM"},
		&cli.StringFlag{Name: "label", Usage: "text that others see in the owner ID, which becomes LABEL@HOST:PID:RANDOM and stays unique"},
		graceFlag(),
		&cli.StringFlag{Name: "on-lost", Usage: "action when the lock is lost: term, kill or continue", Value: string(lockrun.Term)},
		&cli.IntFlag{Name: "E", Usage: "exit code when another owner holds a lock", Value: exit.Busy},
		&cli.BoolFlag{Name: "quiet", Usage: "print nothing about a lock that another owner holds, as for cron; other errors still appear"},
		spreadFlag(),
	}, clientFlags()...)
	command := clientCommand("lock", "NAME... [options] -- COMMAND [ARGUMENT...]", "run a command while holding locks", flags, lock)
	command.Description = lockDescription
	return command
}

func graceFlag() cli.Flag {
	return &cli.DurationFlag{Name: "grace", Usage: "time between SIGTERM and SIGKILL, at most half of the ttl", DefaultText: "5s, at most a third of the ttl"}
}

// waitTime is the value of --wait.
type waitTime time.Duration

func (w *waitTime) String() string { return time.Duration(*w).String() }

func (w *waitTime) Set(typed string) error {
	d, err := time.ParseDuration(typed)
	if typed == "forever" {
		d, err = client.Forever, nil
	}
	if err != nil {
		return errors.New(durationHint + "; forever waits without a limit")
	}
	*w = waitTime(d)
	return nil
}

func lock(c *invocation) error {
	r := client.LockRequest{Names: distinct(c.args), Owner: c.String("owner"), Label: c.String("label"),
		Wait: time.Duration(*c.Generic("wait").(*waitTime)), Shared: c.Bool("shared"), Permits: int(c.Uint("permits"))}
	if err := checkLock(c, r); err != nil {
		return usage(fmt.Errorf("%w; see kahuna lock --help", err))
	}
	o, err := runOptions(c, "term", "kill", "continue")
	if err != nil {
		return err
	}
	o.Quiet, o.Client.Label = c.Bool("quiet"), r.Label
	outer, _ := lockrun.Surrounding(c.getenv, o.Client.DB) // Invalid variables do not come from a kahuna lock.
	err = withAllowedTTL(c, o, func(o lockrun.Options) error { return lockrun.Lock(c.ctx, o, r, outer) })
	held, isHeld := errors.AsType[*client.HeldError](err)
	if !isHeld {
		return runFailure(err)
	}
	if o.Quiet {
		return exit.With(c.Int("E"), nil)
	}
	names := text.Escape(strings.Join(held.Names, ", "))
	if held.Wait > 0 {
		return exit.With(c.Int("E"), fmt.Errorf("%s: %s", names, held.Reason()))
	}
	return exit.With(c.Int("E"), fmt.Errorf("%s: %s (wait with --wait)", names, held.Reason()))
}

// runOptions returns the options that kahuna lock and kahuna lease share. actions are the allowed values of --on-lost.
func runOptions(c *invocation, actions ...string) (lockrun.Options, error) {
	grace := min(lockrun.GraceDefault, c.Duration("ttl")/3)
	if c.IsSet("grace") {
		grace = c.Duration("grace")
	}
	o := lockrun.Options{
		TTL: c.Duration("ttl"), Command: c.rest, Environ: c.environ,
		Grace: grace, OnLost: lockrun.OnLost(c.String("on-lost")), Log: c.log,
	}
	err := checkRun(o)
	if err == nil && !slices.Contains(actions, c.String("on-lost")) {
		last := len(actions) - 1
		err = fmt.Errorf("--on-lost must be %s or %s, not %q", strings.Join(actions[:last], ", "), actions[last], o.OnLost)
	}
	if err != nil {
		return o, usage(fmt.Errorf("%w; see kahuna %s --help", err, c.Command.Name))
	}
	spread, err := c.boolOption("spread")
	if err != nil {
		return o, usage(err)
	}
	o.Client, err = c.clientOptions()
	o.Client.Spread = spread
	// The command must reach the same database in the same way.
	if addr := c.option("addr"); strings.Contains(addr, "://") {
		o.Addr = addr
	}
	if c.IsSet("db") {
		o.Addr = urlDatabase.ReplaceAllString(o.Addr, "$1")
		o.Environ = append(slices.Clip(o.Environ), "KAHUNA_DB="+c.String("db"))
	}
	return o, err
}

// withAllowedTTL calls run. If the server's lock-ttl-ms-max forbids the default TTL, it calls run again with the
// shorter default of the clients.
func withAllowedTTL(c *invocation, o lockrun.Options, run func(lockrun.Options) error) error {
	err := run(o)
	refusal, refused := errors.AsType[*client.ServerError](err)
	if !refused || c.IsSet("ttl") || !strings.Contains(refusal.Error(), "ERR lease too long") {
		return err
	}
	o.TTL = client.TTLDefault
	if checkRun(o) != nil {
		return err
	}
	return run(o)
}

func checkLock(c *invocation, r client.LockRequest) error {
	switch {
	case len(r.Names) == 0:
		return errors.New("missing lock name")
	case r.Wait < 0:
		return errors.New("--wait must not be negative")
	case r.Shared && c.IsSet("permits"):
		return errors.New("--shared and --permits cannot be used together")
	case c.IsSet("permits") && r.Permits < 1:
		return errors.New("--permits must be at least 1")
	case r.Owner != "" && r.Label != "":
		return errors.New("--owner and --label cannot be used together")
	case len(r.Label) > client.LabelBytesMax:
		return fmt.Errorf("--label has %d bytes; use at most %d", len(r.Label), client.LabelBytesMax)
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
	return nil
}

// distinct removes duplicates from names and keeps their order.
func distinct(names []string) (all []string) {
	for _, name := range names {
		if !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// runFailure attaches the exit code to a client error from lockrun.Lock or lockrun.Lease. Their other
// errors have one.
func runFailure(err error) error {
	switch {
	case exit.Code(err) != exit.Fatal:
		return err
	case errors.Is(err, client.ErrLost):
		return exit.With(exit.Lost, err)
	case client.Uncertain(err):
		return exit.With(exit.Unavailable, err)
	}
	return clientFailure(err)
}
