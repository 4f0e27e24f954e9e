package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
)

// clientFlags returns the flags of every subcommand that connects to a server.
func clientFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "addr", Usage: "comma-separated HOST:PORT of servers, tried in order [$KAHUNA_ADDR]",
			DefaultText: "$KAHUNA_LISTEN, else " + config.Default().Listen},
		&cli.StringFlag{Name: "user", Usage: "ACL user name [$KAHUNA_USER]", DefaultText: "the default user"},
		&cli.StringFlag{Name: "password", Usage: "password; prefer the environment variable, which the process list does not show [$KAHUNA_PASSWORD]", DefaultText: "none"},
		&cli.BoolFlag{Name: "tls", Usage: "use TLS [$KAHUNA_TLS=1]"},
		&cli.StringFlag{Name: "tls-ca", Usage: "CA certificates to trust (PEM file); implies --tls [$KAHUNA_TLS_CA]", DefaultText: "the system's CAs"},
		&cli.StringFlag{Name: "tls-cert", Usage: "client certificate (PEM file); implies --tls [$KAHUNA_TLS_CERT]", DefaultText: "none"},
		&cli.StringFlag{Name: "tls-key", Usage: "private key of --tls-cert (PEM file) [$KAHUNA_TLS_KEY]", DefaultText: "the file of --tls-cert"},
	}
}

func jsonFlag() cli.Flag { return &cli.BoolFlag{Name: "json", Usage: "print JSON"} }

const callTimeoutDefault = 10 * time.Second

// unreachableTimeout is how long a request waits for a server that refuses connections, for example
// during a restart.
const unreachableTimeout = 3 * time.Second

func timeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Usage: fmt.Sprintf("how long to retry; at most %v if no server accepts a connection", unreachableTimeout), Value: callTimeoutDefault}
}

// variable returns the environment's value for a client flag, or "".
func (p program) variable(flag string) string {
	prefix := variableOf(flag) + "="
	for _, entry := range slices.Backward(p.environ) {
		if value, ok := strings.CutPrefix(entry, prefix); ok {
			return value
		}
	}
	return ""
}

// clientVariable reports whether an environment variable belongs to a client flag or is one that
// kahuna lock sets for its command.
func clientVariable(name string) bool {
	return strings.HasPrefix(name, config.EnvPrefix+"LOCK_") || slices.ContainsFunc(clientFlags(), func(f cli.Flag) bool {
		return variableOf(f.Names()[0]) == name
	})
}

// variableOf returns the name of a client flag's environment variable.
func variableOf(flag string) string {
	return config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// option returns the value of a client flag, falling back to the environment.
func (p program) option(c *cli.Context, flag string) string {
	if c.IsSet(flag) {
		return c.String(flag)
	}
	return p.variable(flag)
}

func (p program) clientOptions(c *cli.Context) (client.Options, error) {
	addrs, err := p.addresses(c)
	if err != nil {
		return client.Options{}, usage(err)
	}
	o := client.Options{Addrs: addrs, User: p.option(c, "user"), Password: p.option(c, "password")}
	if o.User != "" && o.Password == "" {
		return client.Options{}, usage(errors.New("--user needs a password (KAHUNA_PASSWORD)"))
	}
	if o.TLS, err = p.tlsConfig(c); err != nil {
		return client.Options{}, usage(err)
	}
	return o, nil
}

// addresses returns the servers in --addr or KAHUNA_ADDR. By default it returns the listen address
// of a server started in the same environment.
func (p program) addresses(c *cli.Context) ([]string, error) {
	list := p.option(c, "addr")
	if strings.Contains(list, "@") {
		return nil, fmt.Errorf("--addr: %q is not HOST:PORT; pass credentials in KAHUNA_USER and KAHUNA_PASSWORD", text.HideCredentials(list))
	}
	var addrs []string
	for addr := range strings.SplitSeq(list, ",") {
		if addr = strings.TrimSpace(addr); addr == "" {
			continue
		}
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "" {
			return nil, fmt.Errorf("--addr: %q is not HOST:PORT", addr)
		}
		addrs = append(addrs, addr)
	}
	if len(addrs) > 0 {
		return addrs, nil
	}
	cfg, err := config.Load(config.Sources{Flag: noFlag, Environ: onlyListen(p.environ)})
	if err != nil {
		return nil, err
	}
	return []string{reachable(cfg.Listen)}, nil
}

// tlsConfig returns nil if TLS is off.
func (p program) tlsConfig(c *cli.Context) (*tls.Config, error) {
	ca, cert, key := p.option(c, "tls-ca"), p.option(c, "tls-cert"), p.option(c, "tls-key")
	on := c.Bool("tls") || !c.IsSet("tls") && p.variable("tls") == "1"
	if !on && ca == "" && cert == "" {
		return p.ownTLS(c)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		pem, err := os.ReadFile(ca)
		if err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--tls-ca: %s contains no PEM certificate", ca)
		}
	}
	if cert != "" {
		if key == "" {
			key = cert
		}
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("--tls-cert: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// ownTLS returns the TLS configuration for reaching the server that shares this environment, as a
// container's health check does. The server must present exactly the certificate in its settings,
// regardless of host name. ownTLS returns nil if that server has no TLS or another server was
// requested.
func (p program) ownTLS(c *cli.Context) (*tls.Config, error) {
	on, _ := strconv.ParseBool(p.variable("listen-tls"))
	if !on || p.option(c, "addr") != "" || c.IsSet("tls") {
		return nil, nil
	}
	own, err := tls.LoadX509KeyPair(p.variable("tls-cert-file"), p.variable("tls-key-file"))
	if err != nil {
		return nil, fmt.Errorf("KAHUNA_TLS_CERT_FILE and KAHUNA_TLS_KEY_FILE: %w", err)
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{own}, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error { // replaces the skipped verification
			if !bytes.Equal(s.PeerCertificates[0].Raw, own.Certificate[0]) {
				return errors.New("the server presented another certificate than the one in KAHUNA_TLS_CERT_FILE")
			}
			return nil
		}}, nil
}

// clientCommand returns a subcommand that accepts flags before, between and after its arguments.
// Nothing after -- is a flag.
func clientCommand(name, arguments, text string, flags []cli.Flag, action func(c *cli.Context, args, rest []string) error) *cli.Command {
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
			for _, f := range flags {
				if err := f.Apply(set); err != nil {
					return err
				}
			}
			args, rest := c.Args().Slice(), []string(nil)
			if i := slices.Index(args, "--"); i >= 0 {
				args, rest = args[:i], args[i+1:]
			}
			args, err := parseInterspersed(set, args)
			if errors.Is(err, flag.ErrHelp) {
				return cli.ShowSubcommandHelp(c)
			}
			parsed := cli.NewContext(c.App, set, c)
			parsed.Command = c.Command
			if err != nil {
				if strings.Contains(arguments, "VALUE") && strings.Contains(err.Error(), "not defined") {
					err = fmt.Errorf("%w (put -- before a value that begins with a dash)", err)
				}
				return usageError(parsed, err, true)
			}
			return action(parsed, args, rest)
		},
	}
}

const callExitCodes = `Exit codes: 1 not found, or a condition failed; 64 invalid command line; 65 rejected by the server;
69 no server reachable, nothing was changed; 74 outcome unknown; 77 permission denied.`

// callCommand returns a clientCommand that sends a request and takes least to most arguments. It
// has the common client flags in addition to own.
func callCommand(name, arguments, text string, least, most int, action func(c *cli.Context, args []string) error, own ...cli.Flag) *cli.Command {
	flags := append(append(own, timeoutFlag(), jsonFlag()), clientFlags()...)
	command := clientCommand(name, arguments, text, flags, counted(least, most, action))
	command.Description = callExitCodes
	return command
}

// counted wraps action with a check that there are least to most arguments, including those after
// --.
func counted(least, most int, action func(c *cli.Context, args []string) error) func(c *cli.Context, args, rest []string) error {
	return func(c *cli.Context, args, rest []string) error {
		args = append(args, rest...)
		switch help := seeHelp(c); {
		case len(args) < least:
			return usage(fmt.Errorf("%s is missing; %s", c.Command.ArgsUsage, help))
		case len(args) > most:
			return unexpectedArgument(c, args[most])
		}
		return action(c, args)
	}
}

// parseInterspersed parses the flags at any position in args and returns the other arguments.
func parseInterspersed(set *flag.FlagSet, args []string) (others []string, err error) {
	for {
		if err := set.Parse(args); err != nil {
			return nil, err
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
				return usage(fmt.Errorf("unknown command %q; see kahuna %s --help", name+" "+c.Args().First(), name))
			}
			return usage(fmt.Errorf("missing subcommand; see kahuna %s --help", name))
		},
	}
}

// call sends one command and returns its reply. It retries errors that guarantee no effect and, if
// repeatable, also those with an unknown outcome.
func (p program) call(c *cli.Context, repeatable bool, args ...string) (client.Reply, error) {
	reply, err := p.attempts(c, client.Policy{Repeatable: repeatable}, args)
	return reply, clientFailure(err)
}

// read is like call for a read-only command, for which an unknown outcome only means that the
// server is unavailable.
func (p program) read(c *cli.Context, args ...string) (client.Reply, error) {
	reply, err := p.attempts(c, client.Policy{Repeatable: true, Harmless: true}, args)
	if client.Uncertain(err) {
		return reply, exit.With(exit.Unavailable, err)
	}
	return reply, clientFailure(err)
}

// attempts retries a command until it gets a reply or --timeout expires.
func (p program) attempts(c *cli.Context, policy client.Policy, args []string) (reply client.Reply, err error) {
	o, err := p.clientOptions(c)
	if err != nil {
		return client.Reply{}, err
	}
	cl := client.New(o)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	policy.Unreachable = unreachableTimeout
	err = cl.Try(ctx, policy, func(ctx context.Context) (err error) {
		if policy.Harmless { // RESP3 distinguishes a hash from a list
			if _, err = cl.Do(ctx, "HELLO", "3"); err != nil {
				return err
			}
		}
		reply, err = cl.Do(ctx, args...)
		return err
	})
	return reply, hintTLS(&o, err)
}

// hintTLS adds a hint if the server closed a plaintext connection without replying.
func hintTLS(o *client.Options, err error) error {
	broken := (*client.BrokenError)(nil)
	if o.TLS == nil && errors.As(err, &broken) && errors.Is(err, io.EOF) {
		return fmt.Errorf("%w (if the server requires TLS, use --tls or --tls-ca)", err)
	}
	return err
}

// clientFailure attaches the exit code to a client error.
func clientFailure(err error) error {
	server := (*client.ServerError)(nil)
	switch {
	case err == nil:
		return nil
	case client.Unchanged(err):
		return exit.With(exit.Unavailable, err)
	case client.Uncertain(err):
		return exit.With(exit.Uncertain, err)
	case errors.As(err, &server) && slices.Contains([]string{"NOAUTH", "WRONGPASS", "NOPERM"}, server.Prefix()):
		return exit.With(exit.NoPermission, err)
	case errors.As(err, &server) && server.Prefix() == "MOVED":
		return exit.With(exit.Refused, fmt.Errorf("this is the cluster port; set --addr to the server's listen address (%w)", err))
	case errors.As(err, &server):
		return exit.With(exit.Refused, err)
	}
	return err
}

// newOwner returns a unique owner ID made of the host name, the process ID and random bytes.
func newOwner() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	var b [8]byte
	rand.Read(b[:]) // never fails
	return fmt.Sprintf("%s:%d:%s", host, os.Getpid(), hex.EncodeToString(b[:]))
}
