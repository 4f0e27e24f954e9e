package cli

import (
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/fs/reread"
	"kahuna/internal/base/memory"
	"kahuna/internal/base/timerslack"
)

const serverHelp = `Usage: kahuna server [options]

Run a server until SIGTERM or SIGINT. Every setting is a flag such as --data-dir DIR, a variable such
as KAHUNA_DATA_DIR, and a key in the settings file. Flags override the environment, which overrides
the file. SIGHUP reloads the file. The files of secrets are read again when they change.

   --help-all             Describe all settings. --help lists only those that a deployment needs.
   --check                Validate the settings and their files without starting; exit with 0 or 78.
`

func serverCommand() *cli.Command {
	return &cli.Command{
		Name:               "server",
		Usage:              "run a server until SIGTERM or SIGINT",
		CustomHelpTemplate: serverHelp + config.ShortFlagHelp(),
		Flags:              append(flags(), &cli.BoolFlag{Name: "check"}, &cli.BoolFlag{Name: "help-all"}),
		OnUsageError:       usageError,
		Action:             func(c *cli.Context) error { return runServer(newInvocation(c)) },
	}
}

func (c *invocation) configSources() config.Sources {
	return config.Sources{Flag: given(c.Context), Environ: c.environ, ReadFile: reread.File, MemoryBytes: defaultBudget(), Unknown: c.unknownVariables()}
}

// unknownVariables returns the environment variables with Kahuna's prefix that neither the server nor a client uses.
func (c *invocation) unknownVariables() []string {
	return slices.DeleteFunc(config.UnknownEnv(c.environ), clientVariable)
}

// defaultBudget returns the memory budget of a server without memory-bytes-max.
func defaultBudget() int64 {
	budget := memory.DefaultBudget(os.DirFS("/"))
	if os.Getenv("GOMEMLIMIT") == "" {
		return budget
	}
	// The server leaves the runtime's limit alone if the variable is set.
	return min(budget, max(debug.SetMemoryLimit(-1), config.MemoryBytesMin))
}

// runServer runs a server until it receives a signal.
func runServer(c *invocation) error {
	if c.Args().Present() {
		return unexpectedArgument(c.Context, c.Args().First())
	}
	if c.Bool("help-all") {
		_, err := fmt.Fprint(c.out, serverHelp, config.FlagHelp())
		return err
	}
	load := func() (*config.Config, error) { return config.Load(c.configSources()) }
	cfg, err := load()
	if err != nil {
		return exit.With(exit.Config, err)
	}
	log, err := daemon.NewLogger(c.log, cfg)
	if err != nil {
		return exit.With(exit.Config, err)
	}
	defer log.Flush()
	// Go ends a process whose standard error has lost its reader, unless SIGPIPE is handled.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if err := serveWithLog(c, cfg, log, load); err != nil {
		printError(log.Output(), err) // A blocked log must not keep a failed server from exiting.
		return exit.With(exit.Code(err), nil)
	}
	return nil
}

// serveWithLog is the part of runServer that writes to standard error only through log.
func serveWithLog(c *invocation, cfg *config.Config, log daemon.Logger, load func() (*config.Config, error)) error {
	daemon.ReadPipes(cfg, log.Logger)
	ctx, release := untilSignal(c.ctx, signalPolicy{log: log.Logger, ignoreRepeatedTerm: cfg.ShutdownWait > 0, exit: func(code int) {
		log.Flush()
		c.exit(code)
	}})
	defer release()
	for _, name := range c.unknownVariables() {
		message := "ignoring unknown environment variable"
		if near := config.Closest(name[len(config.EnvPrefix):]); near != "" {
			message += "; did you mean " + config.EnvName(near) + "?"
		}
		log.Warn().Str("variable", name).Msg(message)
	}
	if c.Bool("check") {
		daemon.LogCheckWarnings(cfg, log.Logger)
		if uid, _, ok := serviceOwner(cfg.DataDir); ok {
			log.Warn().Int("uid", uid).Msg("root can read and write files that the owner of data-dir cannot; repeat the check as that user, with sudo -u")
		}
		return checkSettings(c, cfg)
	}
	if err := timerslack.Raise(); err != nil {
		log.Debug().Err(err).Msg("cannot raise the timer slack, which saves CPU time; that needs Linux and a build with CGO_ENABLED=0")
	}
	reloads, stop := reloadOnHangup(load, log.Logger)
	defer stop()
	return c.serve(ctx, cfg, log, reloads)
}

func checkSettings(c *invocation, cfg *config.Config) error {
	if err := daemon.Check(cfg); err != nil {
		return exit.With(exit.Config, err)
	}
	_, err := fmt.Fprintf(c.out, "the settings are valid; the memory budget is %s\n", humanize.IBytes(uint64(cfg.MemoryBytes)))
	return err
}

// flags returns one flag per setting.
func flags() []cli.Flag {
	settings := config.Settings()
	all := make([]cli.Flag, len(settings))
	for i, s := range settings {
		usage := fmt.Sprintf("%s [$%s]", s.Help, s.Env())
		switch {
		case s.Switch():
			all[i] = &cli.BoolFlag{Name: s.Key, Usage: usage, DefaultText: s.Default()}
		case s.Repeats():
			all[i] = &cli.StringSliceFlag{Name: s.Key, Usage: usage, DefaultText: "none"}
		default:
			all[i] = &cli.StringFlag{Name: s.Key, Usage: usage, DefaultText: s.Default()}
		}
		if key := s.Key + config.FileSuffix; s.Secret() {
			all = append(all, &cli.StringFlag{Name: key, Usage: fmt.Sprintf("File that contains %s. [$%s]", s.Key, config.EnvName(key))})
		}
	}
	return all
}

// given returns a config.Sources.Flag function for the flags set on the command line.
func given(c *cli.Context) func(key string) (string, bool) {
	return func(key string) (string, bool) {
		if !c.IsSet(key) {
			return "", false
		}
		if items, ok := c.Value(key).(cli.StringSlice); ok {
			return strings.Join(items.Value(), ","), true
		}
		return fmt.Sprint(c.Value(key)), true
	}
}
