package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/app/remote"
)

// clientFlags returns the flags of every subcommand that connects to a server.
func clientFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "addr", Usage: "servers as HOST[:PORT] or redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB], comma-separated and tried in order [$KAHUNA_ADDR]",
			DefaultText: "$KAHUNA_LISTEN, else " + config.Default().Listen},
		&cli.StringFlag{Name: "config", Usage: "a server's settings file, for its address, TLS files and password; " +
			"only status, cli and ping take more than the password from the variable's file [$KAHUNA_CONFIG]", DefaultText: "none"},
		&cli.StringFlag{Name: "user", Usage: "ACL user name [$KAHUNA_USER]", DefaultText: "the default user"},
		&cli.StringFlag{Name: "password", Usage: "password; prefer the environment variable, which the process list does not show [$KAHUNA_PASSWORD]", DefaultText: "none"},
		&cli.StringFlag{Name: "password-file", Usage: "file that contains the password [$KAHUNA_PASSWORD_FILE]", DefaultText: "none"},
		&cli.StringFlag{Name: "db", Usage: "database number [$KAHUNA_DB]", DefaultText: "0"},
		&cli.BoolFlag{Name: "tls", Usage: "use TLS [$KAHUNA_TLS=1]"},
		&cli.StringFlag{Name: "tls-ca", Usage: "CA certificates to trust (PEM file); implies --tls [$KAHUNA_TLS_CA]", DefaultText: "the system's CAs"},
		&cli.StringFlag{Name: "tls-cert", Usage: "client certificate (PEM file); implies --tls [$KAHUNA_TLS_CERT]", DefaultText: "none"},
		&cli.StringFlag{Name: "tls-key", Usage: "private key of --tls-cert (PEM file) [$KAHUNA_TLS_KEY]", DefaultText: "the file of --tls-cert"},
	}
}

// spreadFlag is for the subcommands that a fleet keeps running.
func spreadFlag() cli.Flag {
	return &cli.BoolFlag{Name: "spread", Usage: "try the addresses in a random order, so that many processes use all nodes [$KAHUNA_SPREAD=1]"}
}

func jsonFlag() cli.Flag { return &cli.BoolFlag{Name: "json", Usage: "print JSON"} }

const callTimeoutDefault = 10 * time.Second

func timeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Usage: fmt.Sprintf("how long to retry; at most %v if no server accepts a connection", remote.UnreachableTimeout), Value: callTimeoutDefault}
}

// action runs a subcommand.
type action func(*invocation) error

// clientCommand returns a subcommand that accepts flags before, between and after its arguments.
// Nothing after -- is a flag.
func clientCommand(name, arguments, text string, flags []cli.Flag, action action) *cli.Command {
	return &cli.Command{
		Name:            name,
		Usage:           text,
		ArgsUsage:       arguments,
		Flags:           flags,
		SkipFlagParsing: true, // cli would stop at the first argument
		HideHelpCommand: true, // allows a key or lock named "help"
		Action: func(c *cli.Context) error {
			set := flag.NewFlagSet(name, flag.ContinueOnError)
			set.SetOutput(io.Discard)
			set.Usage = func() {} // cli prints the help
			for _, f := range flags {
				if err := f.Apply(set); err != nil {
					return err
				}
			}
			set.VisitAll(readAsDecimal)
			args, rest := c.Args().Slice(), []string(nil)
			if i := slices.Index(args, "--"); i >= 0 {
				args, rest = args[:i], args[i+1:]
			}
			args, err := parseInterspersed(set, args)
			if errors.Is(err, flag.ErrHelp) {
				if err := cli.ShowSubcommandHelp(c); err != nil || len(args) == 0 {
					return err
				}
				// The flag may have been meant as a value, so a script must not go on.
				return usage(errors.New("printed the help instead of running the command; put -- before a value such as -h"))
			}
			parsed := cli.NewContext(c.App, set, c)
			parsed.Command = c.Command
			if err != nil {
				if strings.Contains(arguments, "VALUE") && strings.Contains(err.Error(), "not defined") {
					err = fmt.Errorf("%w (put -- before a value that begins with a dash)", err)
				}
				return usageError(parsed, err, true)
			}
			in := newInvocation(parsed)
			in.args, in.rest = args, rest
			if err := in.checkEmptyFlags(); err != nil {
				return err
			}
			return in.hintLogin(in.hintVersion(action(in)))
		},
	}
}

const callExitCodes = `Exit codes: 1 not found, or a condition failed; 64 invalid command line; 65 rejected by the server;
69 no server reachable, nothing was changed; 74 outcome unknown; 77 permission denied.`

// callCommand returns a clientCommand that sends a request and takes least to most arguments. It
// has the common client flags in addition to own.
func callCommand(name, arguments, text string, least, most int, action func(*session) error, own ...cli.Flag) *cli.Command {
	flags := append(append(own, timeoutFlag(), jsonFlag()), clientFlags()...)
	command := clientCommand(name, arguments, text, flags, counted(least, most, connected(action)))
	command.Description = callExitCodes
	return command
}

// counted wraps action with a check that there are least to most arguments. Those after -- are
// appended to the others.
func counted(least, most int, action action) action {
	return func(c *invocation) error {
		c.args = append(c.args, c.rest...)
		switch {
		case len(c.args) < least:
			return usage(fmt.Errorf("%s is missing; %s", c.Command.ArgsUsage, seeHelp(c.Context)))
		case len(c.args) > most:
			return unexpectedArgument(c.Context, c.args[most])
		}
		return action(c)
	}
}

// parseInterspersed parses the flags at any position in args and returns the other arguments.
func parseInterspersed(set *flag.FlagSet, args []string) (others []string, err error) {
	for {
		if err := set.Parse(args); err != nil {
			return others, err
		}
		if set.NArg() == 0 {
			return others, nil
		}
		others = append(others, set.Arg(0))
		args = set.Args()[1:]
	}
}

// group returns a command that only holds subcommands.
func group(name, text string, commands ...*cli.Command) *cli.Command {
	return &cli.Command{
		Name:         name,
		Usage:        text,
		OnUsageError: usageError,
		Subcommands:  commands,
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return usage(fmt.Errorf("unknown command %q%s; see kahuna %s --help", name+" "+c.Args().First(),
					suggestCommand(c.Args().First(), commands), name))
			}
			return usage(fmt.Errorf("missing subcommand; see kahuna %s --help", name))
		},
	}
}

// timeFlag returns the value of a flag that takes a time, in the form that commands take. It is ""
// if the flag is not set.
func (c *invocation) timeFlag(name string) (string, error) {
	if !c.IsSet(name) {
		return "", nil
	}
	at, err := config.ParseTime(c.String(name))
	if err != nil {
		return "", usage(fmt.Errorf("--%s: %w", name, err))
	}
	return at, nil
}

// appendOption appends a command's option with the value of a flag, if that is set. A boolean flag
// that is true gives an option without a value.
func (c *invocation) appendOption(args []string, option, flag string) []string {
	switch value := c.Value(flag); {
	case !c.IsSet(flag) || value == false:
		return args
	case value == true:
		return append(args, option)
	default:
		return append(args, option, fmt.Sprint(value))
	}
}
