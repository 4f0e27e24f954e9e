package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/lockrun"
)

const leaseDescription = `The keys are written in one transaction before the command starts, and replace existing values. They are
deleted together when the command exits, or --ttl after this process dies. The command's environment has
KAHUNA_LEASE_ID, to which it can attach more keys and locks, and KAHUNA_LEASE_TTL_MS.

With --id, an existing lease is continued with its keys, locks and length, and revoked when the command exits.

Standard streams, signals, renewal and the stopping of the command work as in kahuna lock.

Exit codes: the command's own; 128+n if signal n killed it; 126 or 127 if it could not be started;
74 lease lost and command stopped; 69 no server reachable; 64 invalid command line;
65 rejected by the server; 77 permission denied.

EXAMPLES:
   kahuna lease --key "service/web/$(uuidgen)=10.0.0.7:80" -- ./serve    # registered while it runs, under a key of its own`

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
		graceFlag(), onLostFlag("lease"),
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
			o, err := runOptions(c)
			if err != nil {
				return err
			}
			return runFailure(withAllowedTTL(c, o, func(o lockrun.Options) error { return lockrun.Lease(c.ctx, o, c.Int64("id"), keys) }))
		})
	command.Description = leaseDescription
	return command
}
