package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/lockrun"
)

const leaseDescription = `The keys are written in one transaction before the command starts, and replace existing values. They are
deleted together when the command exits, or --ttl after this process dies. The command's environment has
KAHUNA_LEASE_ID, to which it can attach more keys and locks, and KAHUNA_LEASE_TTL_MS. A key that is
deleted while the command runs is written again.

With --check, the keys exist only while that shell command succeeds. They are written after a success, and
removed after three failures in a row. With --check or --drain, SIGTERM, SIGINT and SIGQUIT remove them
permanently, and reach the command --drain later. They wait at most 2s for the removal.

With --on-lost register, the command starts and keeps running while the cluster is unavailable, and its keys
are written again on a new lease. It gets no KAHUNA_LEASE_ID, because it would not learn of that lease's end.

With --id, an existing lease is continued with its keys, locks and length, and revoked when the command exits.

Standard streams, signals, renewal and the stopping of the command work as in kahuna lock.

Exit codes: the command's own; 128+n if signal n killed it; 126 or 127 if it could not be started;
74 lease lost and command stopped; 69 no server reachable; 64 invalid command line;
65 rejected by the server; 77 permission denied.

EXAMPLES:
   kahuna lease --key "service/web/$(uuidgen)=10.0.0.7:80" -- ./serve    # registered while it runs, under a key of its own
   kahuna lease --key "service/web/$(uuidgen)=10.0.0.7:80" --check 'curl -fsS 10.0.0.7/health' -- ./serve`

// keyList collects repeated --key flags. Unlike a slice flag, it does not split values at commas.
type keyList []lockrun.Key

func (l *keyList) String() string { return "" }

func (l *keyList) Set(pair string) error {
	name, value, ok := strings.Cut(pair, "=")
	if !ok || name == "" {
		return fmt.Errorf("want NAME=VALUE, not %q", pair)
	}
	*l = append(*l, lockrun.Key{Name: name, Value: value})
	return nil
}

func leaseCommand() *cli.Command {
	var keys keyList
	flags := append([]cli.Flag{
		&cli.GenericFlag{Name: "key", Usage: "a key as `NAME=VALUE` that exists while the command runs; can be repeated", Value: &keys, DefaultText: "none"},
		&cli.DurationFlag{Name: "ttl", Usage: "time to live: how long the keys stay if this process dies", Value: lockrun.TTLDefault},
		&cli.Int64Flag{Name: "id", Usage: "continue the live lease with this `ID` instead of granting one", DefaultText: "a new lease"},
		&cli.StringFlag{Name: "check", Usage: "keep the keys only while this shell `COMMAND` succeeds"},
		&cli.DurationFlag{Name: "check-interval", Usage: "time between the starts of two checks", Value: time.Second},
		&cli.DurationFlag{Name: "check-timeout", Usage: "time after which a check is killed and counts as a failure", Value: 5 * time.Second},
		&cli.DurationFlag{Name: "drain", Usage: "time between the removal of the keys and the command's signal, so that balancers can follow",
			DefaultText: fmt.Sprint(lockrun.DrainDefault, " with --check, except under another lock or lease")},
		graceFlag(),
		&cli.StringFlag{Name: "on-lost", Usage: "action when the lease is lost: term, kill, continue or register", Value: string(lockrun.Term),
			DefaultText: "register with --check and without --id, otherwise term"},
		spreadFlag(),
	}, clientFlags()...)
	command := clientCommand("lease", "[options] -- COMMAND [ARGUMENT...]", "run a command with keys that exist while it runs", flags,
		func(c *invocation) error {
			if len(c.args) > 0 && len(c.rest) > 0 {
				return unexpectedArgument(c.Context, c.args[0])
			}
			switch {
			case c.IsSet("id") && c.Int64("id") < 1:
				return usage(fmt.Errorf("--id must be the ID of a lease, not %d", c.Int64("id")))
			case c.IsSet("id") && c.IsSet("ttl"):
				return usage(errors.New("--id and --ttl cannot be used together: the lease keeps its length"))
			}
			o, err := runOptions(c, "term", "kill", "continue", "register")
			if err != nil {
				return err
			}
			if err := setRegistration(c, &o, keys); err != nil {
				return usage(err)
			}
			return runFailure(withAllowedTTL(c, o, func(o lockrun.Options) error { return lockrun.Lease(c.ctx, o, c.Int64("id"), keys) }))
		})
	command.Description = leaseDescription
	return command
}

// setRegistration sets the options that decide when the keys exist.
func setRegistration(c *invocation, o *lockrun.Options, keys keyList) (err error) {
	o.Check, err = checkOption(c, keys)
	o.Drain = c.Duration("drain")
	// A drain would use up the grace period of a surrounding lock or lease that is lost.
	nested := c.getenv("KAHUNA_LOCK_TOKEN") != "" || c.getenv("KAHUNA_LEASE_ID") != ""
	if c.IsSet("check") && !c.IsSet("drain") && !nested {
		o.Drain = lockrun.DrainDefault
	}
	// An adopted lease can have locks, whose loss must stop the command.
	if c.IsSet("check") && !c.IsSet("on-lost") && !c.IsSet("id") {
		o.OnLost = lockrun.Register
	}
	switch {
	case err != nil:
		return err
	case o.Drain < 0:
		return fmt.Errorf("--drain must not be negative, but is %v", o.Drain)
	case len(keys) == 0 && (o.Drain > 0 || o.OnLost == lockrun.Register):
		return errors.New("--drain and --on-lost register need at least one --key")
	case o.OnLost == lockrun.Register && c.IsSet("id"):
		return errors.New("--id and --on-lost register cannot be used together: a new lease would lack the other keys and locks")
	}
	return nil
}

// checkOption returns the check that the flags describe.
func checkOption(c *invocation, keys keyList) (lockrun.Check, error) {
	check := lockrun.Check{Command: c.String("check"), Interval: c.Duration("check-interval"), Timeout: c.Duration("check-timeout")}
	switch {
	case !c.IsSet("check") && (c.IsSet("check-interval") || c.IsSet("check-timeout")):
		return check, errors.New("--check-interval and --check-timeout need --check")
	case !c.IsSet("check"):
		return check, nil
	case strings.TrimSpace(check.Command) == "":
		return check, errors.New("--check is empty; give a shell command that succeeds while the program serves")
	case len(keys) == 0:
		return check, errors.New("--check needs at least one --key to write and remove")
	case check.Interval <= 0:
		return check, fmt.Errorf("--check-interval must be positive, not %v", check.Interval)
	case check.Timeout <= 0:
		return check, fmt.Errorf("--check-timeout must be positive, not %v", check.Timeout)
	}
	return check, nil
}
