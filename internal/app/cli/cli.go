// Package cli implements the subcommands and flags of the kahuna program.
package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/version"
	"kahuna/internal/base/text"
)

// Run executes the command line args and returns the exit code of the process.
func Run(args []string) int {
	zerolog.TimeFieldFormat = "2006-01-02T15:04:05.000Z07:00"
	p := program{out: os.Stdout, log: os.Stderr, environ: os.Environ(), serve: daemon.Run, exit: os.Exit}
	return p.run(context.Background(), args)
}

// program holds the process's environment, so that tests can substitute it.
type program struct {
	out     io.Writer // results
	log     io.Writer // errors and logs
	environ []string
	serve   func(context.Context, *config.Config, daemon.Logger, <-chan *config.Config) error
	exit    func(code int) // ends the process immediately
}

// run executes one command line and returns the exit code.
func (p program) run(ctx context.Context, args []string) int {
	err := p.app().RunContext(ctx, normalize(args))
	printError(p.log, err)
	return exit.Code(err)
}

// printError writes the message of err, if it has one. Joined errors keep their own lines.
func printError(w io.Writer, err error) {
	if err != nil && !exit.Silent(err) {
		fmt.Fprintf(w, "kahuna: %s\n", escaper(text.Escape).join(strings.Split(err.Error(), "\n"), "\n  "))
	}
}

// invocation is one run of a subcommand: its flags, its arguments and the process's environment.
type invocation struct {
	*cli.Context
	program
	ctx        context.Context
	args, rest []string // the arguments before and after --
	files      sync.Map // the contents that readOnce has read, by path
}

// newInvocation returns the invocation for parsed flags, without arguments.
func newInvocation(c *cli.Context) *invocation {
	return &invocation{Context: c, program: c.App.Metadata["program"].(program), ctx: c.Context}
}

func (p program) app() *cli.App {
	return &cli.App{
		Name:           "kahuna",
		Usage:          "a coordination server: locks, keys, sequences and transactions in the Redis protocol",
		HideVersion:    true,
		Writer:         p.out,
		ErrWriter:      p.log,
		ExitErrHandler: func(*cli.Context, error) {}, // run prints errors and sets the exit code
		OnUsageError:   usageError,
		Flags:          []cli.Flag{&cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "print the version"}},
		Action:         noCommand,
		Metadata:       map[string]any{"program": p},
		Commands: []*cli.Command{serverCommand(), lockCommand(), locksCommand(), leaseCommand(),
			seqCommand(), kvCommand(), sendCommand(), pingCommand(), statusCommand(),
			backupCommand(), restoreCommand(), recoverCommand(), importCommand(), rolloutCommand(), demoCommand(),
			completionCommand(), manCommand(), versionCommand()},
	}
}

// noCommand handles a missing or unknown subcommand.
func noCommand(c *cli.Context) error {
	if c.Bool("version") && !c.Args().Present() {
		return printVersion(newInvocation(c))
	}
	if c.Args().Present() {
		name := c.Args().First()
		return usage(fmt.Errorf("unknown command %q%s; see kahuna help%s", text.HideCredentials(name),
			suggestCommand(name, c.App.Commands), suggestSend(name)))
	}
	return cli.ShowAppHelp(c)
}

func versionCommand() *cli.Command {
	return clientCommand("version", "", "print the version", nil, counted(0, 0, printVersion))
}

func printVersion(c *invocation) error {
	_, err := fmt.Fprintln(c.out, version.Get())
	return err
}

// unexpectedArgument reports a surplus argument. It does not show the argument if a password was
// given, because the argument may be the rest of an unquoted one.
func unexpectedArgument(c *cli.Context, arg string) error {
	if c.IsSet("password") || c.IsSet("requirepass") {
		return usage(fmt.Errorf("unexpected argument; quote a password that contains spaces; %s", seeHelp(c)))
	}
	return usage(fmt.Errorf("unexpected argument %q; %s", text.HideCredentials(arg), seeHelp(c)))
}

const durationHint = "a duration needs a unit of at most an hour, as in 500ms, 15s, 10m or 48h"

// usageError reports an unknown flag or an invalid flag value.
func usageError(c *cli.Context, err error, _ bool) error {
	for _, f := range c.Command.Flags {
		if _, time := f.(*cli.DurationFlag); time && strings.Contains(err.Error(), " for flag -"+f.Names()[0]+": ") {
			err = fmt.Errorf("%w: %s", err, durationHint)
		}
	}
	if name, undefined := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); undefined {
		err = fmt.Errorf("%w%s", err, suggestFlag(c, name))
	}
	return usage(fmt.Errorf("%w; %s", err, seeHelp(c)))
}

// seeHelp returns a pointer to the current subcommand's help.
func seeHelp(c *cli.Context) string {
	if c.Command == nil || c.Command.HelpName == "" {
		return "see kahuna --help"
	}
	return "see " + c.Command.HelpName + " --help"
}

func usage(err error) error { return exit.With(exit.Usage, err) }
