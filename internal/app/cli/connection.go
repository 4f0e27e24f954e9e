package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"kahuna/client"
	"kahuna/internal/app/config"
)

// libraryName names the pools of the subcommands. The server gives it no writers' grace, which can exceed --timeout.
const libraryName = "kahuna-cli"

// variable returns the environment's value for a flag. It returns "" if there is none, or if another flag overrides it.
func (c *invocation) variable(flag string) string {
	value := c.getenv(config.EnvName(flag))
	if value == "" || c.overrides(flag) {
		return ""
	}
	return value
}

// overrides reports whether the command line decides by another flag what the variable of a flag would.
func (c *invocation) overrides(flag string) bool {
	switch flag {
	case "addr":
		return c.String("config") != "" || c.IsSet("listen")
	case "password", "password-file": // The file has the password of the default user only.
		if c.String("config") == "" || c.option("user") != "" {
			return false
		}
		own, err := c.ownServer(passwordKeys...)
		return err == nil && own.RequirePass != ""
	case "source-password-file":
		return c.IsSet("source-password")
	case "tls-ca", "tls-cert":
		return c.IsSet("tls") && !c.Bool("tls")
	}
	return false
}

// checkOverriddenURL refuses to leave the database that an overridden KAHUNA_ADDR names, because the flag names none.
func (c *invocation) checkOverriddenURL() error {
	_, url, _ := parseAddresses(c.getenv(config.EnvName("addr")))
	if c.option("addr") != "" || c.option("db") != "" || strings.Trim(url.db, "0") == "" {
		return nil
	}
	return usage(fmt.Errorf("--config overrides KAHUNA_ADDR, whose URL names database %s; pass --db, or --addr to use that URL", url.db))
}

// getenv returns the value of an environment variable, or "".
func (c *invocation) getenv(name string) string {
	for _, entry := range slices.Backward(c.environ) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return strings.TrimRight(value, "\r\n")
		}
	}
	return ""
}

// clientVariable reports whether an environment variable belongs to a client flag or is one that
// kahuna lock or kahuna lease sets for its command.
func clientVariable(name string) bool {
	flags := append(flagNames(append(clientFlags(), importSourceFlags()...)), "allow-unencrypted", "spread",
		"lock-name", "lock-token", "lock-owner", "lock-ttl-ms", "lock-holds", "lock-helper", "lease-id", "lease-ttl-ms")
	return slices.ContainsFunc(flags, func(flag string) bool {
		return config.EnvName(flag) == name
	})
}

// option returns the value of a client flag, falling back to the environment.
func (c *invocation) option(flag string) string { return c.optionOr(flag, "") }

// boolOption is option for a boolean flag.
func (c *invocation) boolOption(flag string) (bool, error) {
	on, ok := config.ParseBool(cmp.Or(c.option(flag), "no"))
	if !ok {
		return false, fmt.Errorf("%s: %q is not allowed, it must be true or false", config.EnvName(flag), c.variable(flag))
	}
	return on, nil
}

// optionOr is option, but a value from a URL overrides the environment.
func (c *invocation) optionOr(flag, fromURL string) string {
	if c.IsSet(flag) {
		return c.String(flag)
	}
	return cmp.Or(fromURL, c.variable(flag))
}

// baseOptions is clientOptions without the server's own password. Flags override a URL, which overrides the other
// variables. Without an address, the client connects to the server that shares its environment.
func (c *invocation) baseOptions() (o client.Options, err error) {
	o.LibraryName = libraryName
	o.Program = strings.ReplaceAll(c.Command.HelpName, " ", "-")
	if err := c.checkOverriddenURL(); err != nil {
		return o, err
	}
	var url access
	o.Addrs, url, err = parseAddresses(c.option("addr"))
	if err != nil {
		return o, usage(fmt.Errorf("--addr: %w", err))
	}
	if err := c.checkSelectingVariables(url); err != nil {
		return o, err
	}
	o.User, o.Password, err = c.credentials(url)
	if err != nil {
		return o, usage(err)
	}
	o.GetPassword = c.rereadPassword(url, o.Password)
	db := strings.TrimSpace(c.optionOr("db", url.db))
	o.DB, err = strconv.Atoi(cmp.Or(db, "0"))
	if err != nil || o.DB < 0 {
		return o, usage(fmt.Errorf("--db: %q is not a database number", db))
	}
	usesTLS, err := c.boolOption("tls")
	if err == nil {
		err = c.setTLS(&o, "", usesTLS || url.tls)
	}
	if err != nil {
		return o, usage(err)
	}
	if len(o.Addrs) > 0 && !c.inheritsOwnAddress(o.Addrs) {
		return o, nil
	}
	own, err := c.ownServer()
	if err != nil {
		return o, usage(err)
	}
	o.Addrs = []string{reachable(own.Listen)}
	if own.ListenTLS && o.TLS == nil && !c.IsSet("tls") {
		o.TLS, err = ownTLS(own)
		if err != nil {
			return o, usage(err)
		}
	}
	return o, nil
}

// inheritsOwnAddress reports whether kahuna lock or kahuna lease has passed on addrs, and that is the address of
// ownServer(more...).
func (c *invocation) inheritsOwnAddress(addrs []string, more ...string) bool {
	nested := cmp.Or(c.getenv("KAHUNA_LOCK_TOKEN"), c.getenv("KAHUNA_LEASE_ID"), c.getenv("KAHUNA_LEASE_TTL_MS")) != ""
	if !nested || c.IsSet("addr") {
		return false
	}
	own, err := c.ownServer(more...)
	return err == nil && slices.Equal(addrs, []string{reachable(own.Listen)})
}

// clientOptions returns the connection settings, with the server's own password if the command line has none. That
// goes to an address of --addr only if --config is given too, or if a job has inherited the server's own address.
func (c *invocation) clientOptions() (client.Options, error) {
	o, err := c.baseOptions()
	givenAddress := c.option("addr") != "" && !c.IsSet("config")
	probe := c.Command.Name == "ping" // A probe must work without access to the password.
	needsNoLogin := probe && !c.Bool("ready")
	switch {
	case err != nil || o.Password != "" || needsNoLogin:
		return o, err
	case givenAddress:
		if c.option("config") != "" && c.inheritsOwnAddress(o.Addrs, "config") {
			o.GetPassword = c.passwordOnDemand(o)
		}
	case c.followsConfig() && !probe:
		own, err := c.ownServer(passwordKeys...)
		if err != nil {
			return o, usage(err)
		}
		o.Password = own.RequirePass
	case c.option("config") != "":
		o.GetPassword = c.passwordOnDemand(o)
	}
	return o, nil
}

// followsConfig reports whether a settings file selects the server. KAHUNA_CONFIG alone does so only for the
// operator's subcommands. An application's script may inherit that variable, and must not take its locks
// in another cluster because of it.
func (c *invocation) followsConfig() bool {
	return c.IsSet("config") || slices.Contains([]string{"status", "cli", "ping"}, c.Command.Name)
}

// passwordKeys are the settings that locate the server's own password.
var passwordKeys = []string{"config", "requirepass", "requirepass-file"}

// passwordOnDemand returns a function that reads the server's own password, but only if the server of o refuses
// a connection without one. So the settings file can neither break a connection that needs no password, nor replace
// the user of a client certificate.
func (c *invocation) passwordOnDemand(o client.Options) func(context.Context) (string, error) {
	// The function keeps its first conclusive result, because a restarting server gives none.
	var known atomic.Pointer[string]
	return func(ctx context.Context) (string, error) {
		if password := known.Load(); password != nil {
			return *password, nil
		}
		anonymous := client.New(o)
		defer anonymous.Close()
		_, err := anonymous.Do(ctx, "PING")
		if err == nil {
			known.Store(new(string))
		}
		refusal, refused := errors.AsType[*client.ServerError](err)
		if !refused || refusal.Prefix() != "NOAUTH" {
			return "", nil
		}
		own, err := c.ownServer(passwordKeys...)
		usable := err == nil && (c.IsSet("config") || reachable(own.Listen) == o.Addrs[0])
		if !usable {
			return "", nil // The caller gets NOAUTH, whose hint names the flags.
		}
		known.Store(&own.RequirePass)
		return own.RequirePass, nil
	}
}

// rereadPassword returns a function that reads the password file again, or nil if there is no regular file. A pipe can
// be read only once. While the file is unreadable, the function returns the first password.
func (c *invocation) rereadPassword(url access, first string) func(context.Context) (string, error) {
	if info, err := os.Stat(c.option("password-file")); err != nil || !info.Mode().IsRegular() || first == "" {
		return nil
	}
	return func(context.Context) (string, error) {
		_, password, _ := c.credentials(url)
		return cmp.Or(password, first), nil
	}
}

func (c *invocation) credentials(url access) (user, password string, err error) {
	password = c.option("password")
	if file := c.option("password-file"); file != "" && !c.IsSet("password") {
		if password, err = config.ReadSecret(file, os.ReadFile); err != nil {
			return "", "", fmt.Errorf("--password-file: %w", err)
		}
	}
	if url.password == "" && password == "" {
		url.user, url.password = "", url.user // as in redis-cli, redis://WORD@HOST gives a password
	}
	if !c.IsSet("password") && !c.IsSet("password-file") {
		password = cmp.Or(url.password, password)
	}
	user = c.optionOr("user", url.user)
	if user != "" && password == "" {
		return "", "", errors.New("--user needs a password (KAHUNA_PASSWORD)")
	}
	return user, password, nil
}

// ownServer returns the listeners' settings of the server that shares this environment. It ignores
// the other variables, so that an invalid one does not affect a client. It also reads the settings
// that more names.
func (c *invocation) ownServer(more ...string) (*config.Config, error) {
	keys := []string{"listen", "admin-listen", "listen-tls", "admin-listen-tls", "tls-cert-file", "tls-key-file", "tls-ca-cert-file"}
	if c.followsConfig() {
		keys = append(keys, "config")
	}
	keys = append(keys, more...)
	environ := slices.DeleteFunc(slices.Clone(c.environ), func(entry string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(entry), "=")
		return !slices.ContainsFunc(keys, func(key string) bool { return config.EnvName(key) == name })
	})
	flag := func(key string) (string, bool) { return c.String(key), slices.Contains(keys, key) && c.IsSet(key) }
	otherSecret := func(s config.Setting) bool { return s.Secret() && !slices.Contains(keys, s.Key) }
	// A probe checks the server of its environment, whose variables override its file.
	fileWins := c.String("config") != "" && c.Command.Name != "ping"
	return config.Load(config.Sources{Flag: flag, Environ: environ, ReadFile: c.readOnce, Partial: true, Ignore: otherSecret, FileWins: fileWins})
}

// readOnce returns what its first successful call has read from a file, which may be a pipe.
func (c *invocation) readOnce(path string) ([]byte, error) {
	if content, ok := c.files.Load(path); ok {
		return content.([]byte), nil
	}
	content, err := os.ReadFile(path)
	if err == nil {
		c.files.Store(path, content)
	}
	return content, err
}

// reachable returns the address at which a local client reaches a server that listens on addr.
func reachable(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	switch host {
	case "", "0.0.0.0":
		host = "127.0.0.1"
	case "::":
		host = "::1"
	}
	return net.JoinHostPort(host, port)
}
