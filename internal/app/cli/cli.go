// Package cli implements the subcommands and flags of the kahuna program.
package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/version"
)

// Run executes the command line args and returns the exit code of the process.
func Run(args []string) int {
	zerolog.TimeFieldFormat = "2006-01-02T15:04:05.000Z07:00"
	p := program{out: os.Stdout, log: os.Stderr, environ: os.Environ(), serve: daemon.Run, exit: os.Exit}
	return p.run(context.Background(), args)
}

// program is the process as its commands see it, so that tests can run it as another.
type program struct {
	out     io.Writer // for what was asked for
	log     io.Writer // for errors and log lines
	environ []string
	serve   func(context.Context, *config.Config, daemon.Logger) error
	exit    func(code int) // ends the process at once
}

// run runs one command line and returns the process's exit code.
func (p program) run(ctx context.Context, args []string) int {
	err := p.app().RunContext(ctx, args)
	if err != nil && !exit.Silent(err) {
		fmt.Fprintf(p.log, "kahuna: %v\n", err)
	}
	return exit.Code(err)
}

func (p program) app() *cli.App {
	return &cli.App{
		Name:           "kahuna",
		Usage:          "a coordination server: locks, keys, sequences and transactions in the Redis protocol",
		HideVersion:    true,
		Writer:         p.out,
		ErrWriter:      p.log,
		ExitErrHandler: func(*cli.Context, error) {}, // run does it
		OnUsageError:   usageError,
		Flags:          []cli.Flag{&cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Usage: "as the command version"}},
		Action:         p.noCommand,
		Commands: []*cli.Command{p.serverCommand(), p.lockCommand(), p.seqCommand(), p.kvCommand(), p.pingCommand(), p.restoreCommand(), p.demoCommand(),
			p.versionCommand()},
	}
}

// noCommand is what happens without a command, or with one that there is not.
func (p program) noCommand(c *cli.Context) error {
	if c.Bool("version") && !c.Args().Present() {
		return p.versionCommand().Action(c)
	}
	if c.Args().Present() {
		return usage(fmt.Errorf("there is no command %q; see kahuna help", c.Args().First()))
	}
	return cli.ShowAppHelp(c)
}

func (p program) versionCommand() *cli.Command {
	return &cli.Command{
		Name:         "version",
		Usage:        "print which build this is",
		OnUsageError: usageError,
		Action: func(c *cli.Context) error {
			if err := noArguments(c); err != nil {
				return err
			}
			_, err := fmt.Fprintln(p.out, version.Get())
			return err
		},
	}
}

func noArguments(c *cli.Context) error {
	if c.Args().Present() {
		return usage(fmt.Errorf("%q is one argument too many; %s", c.Args().First(), seeHelp(c)))
	}
	return nil
}

// usageError is what a flag that is none, or has a wrong value, ends with.
func usageError(c *cli.Context, err error, _ bool) error {
	for _, f := range c.Command.Flags {
		if _, time := f.(*cli.DurationFlag); time && strings.Contains(err.Error(), " for flag -"+f.Names()[0]+": ") {
			err = fmt.Errorf("%w: a time has a unit, as in 500ms, 15s or 10m", err)
		}
	}
	return usage(fmt.Errorf("%w; %s", err, seeHelp(c)))
}

// seeHelp says where the help for a command is, with the whole path of one that belongs to another.
func seeHelp(c *cli.Context) string {
	if c.Command == nil || c.Command.HelpName == "" {
		return "see kahuna --help"
	}
	return "see " + c.Command.HelpName + " --help"
}

func usage(err error) error { return exit.With(exit.Usage, err) }
