package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/importer"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

const importDescription = `Copies strings, hashes, lists, sets, sorted sets and streams with their expiry times from the Redis or
Valkey server at the URL into the Kahuna server at --addr. Given a node of a cluster, it copies all masters.
Each key replaces the key of the same name, so an import can be run again. Keys that Kahuna cannot hold,
such as those of other types, are skipped and counted, and fail the import unless --allow-skipped is given.
To copy from another Kahuna, use kahuna kv export and kahuna kv import.

Without /DB, every database is copied into the one with the same number. With /DB, only that one is
copied, into --db if given.

Exit codes: 0 every key was copied exactly; 1 interrupted or incomplete, or the source evicts keys
or is a Sentinel or a stale replica; 64 invalid command line; 65 rejected by a server; 69 or 74 a server did
not respond; 77 permission denied.`

const rdbAdvice = `%s is an RDB file, and the import reads only from a running server. Load the file into a temporary one:
redis-server --bind 127.0.0.1 --port 6390 --save '' --dir %s --dbfilename %s
Then run this in another terminal, and stop redis-server with Ctrl-C:
kahuna import redis://127.0.0.1:6390`

const fileAdvice = "%s is a file, and this command takes the address of a Redis server; to import the file, run: kahuna kv import %s"

func importSourceFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "source-password", Usage: "the source's password, if the URL has none; prefer the environment variable [$KAHUNA_SOURCE_PASSWORD]", DefaultText: "none"},
		&cli.StringFlag{Name: "source-password-file", Usage: "file that contains the source's password [$KAHUNA_SOURCE_PASSWORD_FILE]", DefaultText: "none"},
		&cli.StringFlag{Name: "source-tls-ca", Usage: "CA certificates to trust for the source (PEM file) [$KAHUNA_SOURCE_TLS_CA]", DefaultText: "the system's CAs"},
		&cli.StringFlag{Name: "source-tls-cert", Usage: "client certificate for the source (PEM file) [$KAHUNA_SOURCE_TLS_CERT]", DefaultText: "none"},
		&cli.StringFlag{Name: "source-tls-key", Usage: "private key of --source-tls-cert (PEM file) [$KAHUNA_SOURCE_TLS_KEY]", DefaultText: "the file of --source-tls-cert"},
	}
}

func importCommand() *cli.Command {
	flags := slices.Concat(importSourceFlags(), []cli.Flag{
		&cli.BoolFlag{Name: "one-shard", Usage: "copy only the given master of a cluster, for example if the addresses that the others announce are not reachable"},
		&cli.BoolFlag{Name: "allow-skipped", Usage: "succeed although keys that Kahuna cannot hold were skipped, or collections are inexact"},
		&cli.BoolFlag{Name: "allow-evictions", Usage: "continue if the source evicts keys or has no free memory; for a cache that may lose keys"},
		&cli.DurationFlag{Name: "timeout", Usage: "how long to retry one request", Value: time.Minute}, jsonFlag(),
	}, clientFlags())
	command := clientCommand("import", "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]", "copy the keys of a running Redis server", flags,
		counted(1, 1, importKeys))
	command.Description = importDescription
	return command
}

func importOptions(c *invocation, url string) (o importer.Options, err error) {
	o.Source, o.OneDatabase, err = sourceOptions(c, url)
	if err != nil {
		return o, usage(err)
	}
	o.Target, err = c.clientOptions()
	if err != nil {
		return o, err
	}
	o.Timeout, o.OneShard = c.Duration("timeout"), c.Bool("one-shard")
	o.AllowEvictions, o.AllowSkipped = c.Bool("allow-evictions"), c.Bool("allow-skipped")
	_, target, _ := parseAddresses(c.option("addr")) // clientOptions has reported any error
	targetNamed := c.option("db") != "" || target.db != ""
	switch {
	case o.Timeout <= 0:
		return o, usage(fmt.Errorf("--timeout: %v is not positive", o.Timeout))
	case !o.OneDatabase && o.Target.DB != 0:
		return o, usage(fmt.Errorf("the target is database %d, so the URL must name one database too, as in redis://HOST/0", o.Target.DB))
	case !targetNamed:
		o.Target.DB = o.Source.DB
	}
	return o, nil
}

// sourceOptions also reports whether the URL names a database.
func sourceOptions(c *invocation, url string) (o client.Options, named bool, err error) {
	if path := strings.TrimPrefix(url, "file://"); isRDB(path) {
		return o, false, fmt.Errorf(rdbAdvice, text.Escape(path), text.ShellWord(filepath.Dir(path)), text.ShellWord(filepath.Base(path)))
	}
	var a access
	o.Addrs, a, err = parseAddresses(url)
	if info, statErr := os.Stat(url); statErr == nil && !info.IsDir() {
		advice := fmt.Sprintf(fileAdvice, text.Escape(url), text.ShellWord(url))
		if err != nil || len(o.Addrs) != 1 {
			return o, false, errors.New(advice)
		}
		c.warn("%s", advice) // A server may have the same name.
	}
	if err != nil {
		return o, false, fmt.Errorf("the source: %w", err)
	}
	if len(o.Addrs) != 1 {
		return o, false, errors.New("the source must be one server, as in redis://HOST:PORT")
	}
	password := c.option("source-password")
	if file := c.option("source-password-file"); file != "" {
		if password, err = config.ReadSecret(file, os.ReadFile); err != nil {
			return o, false, fmt.Errorf("--source-password-file: %w", err)
		}
	}
	o.DB, err = strconv.Atoi(cmp.Or(a.db, "0"))
	if err != nil {
		return o, false, fmt.Errorf("the source: %q is not a database number", a.db)
	}
	o.User, o.Password = a.user, cmp.Or(a.password, password)
	if o.Password == "" {
		o.User, o.Password = "", a.user // as in redis-cli, redis://WORD@HOST gives a password
	}
	err = c.setTLS(&o, "source-", a.tls)
	return o, a.db != "", err
}

// isRDB reports whether the source argument names a snapshot file of Redis or Valkey.
func isRDB(path string) bool {
	if strings.Contains(path, "://") {
		return false
	}
	if strings.EqualFold(filepath.Ext(path), ".rdb") {
		return true
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	magic, _ := io.ReadAll(io.LimitReader(f, 5))
	return string(magic) == "REDIS" || string(magic) == "VALKE"
}

func importKeys(c *invocation) error {
	o, err := importOptions(c, c.args[0])
	if err != nil {
		return err
	}
	due := everySecond()
	o.Progress = func(r *importer.Report) {
		if due() {
			copied, skipped := r.Counts()
			fmt.Fprintf(c.log, "importing: %d of about %d keys, %d skipped, %d elements\n", copied+skipped, max(r.Total, copied+skipped), skipped, r.Elements)
		}
	}
	o.Restarting = func(why error) { c.warn("%s; starting the import again", text.Escape(why.Error())) }
	ctx, release := signal.NotifyContext(c.ctx, syscall.SIGINT, syscall.SIGTERM)
	defer release()
	c.ctx = ctx
	target := newDataSession(c, o.Target)
	err = target.chooseServer()
	target.Close()
	if err != nil {
		return fmt.Errorf("target: %w", err)
	}
	o.Target = target.Options
	r, err := importer.Run(ctx, o)
	copied, skipped := r.Counts()
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted after %d keys; run the import again to finish it", copied)
	case err == nil || errors.Is(err, importer.ErrIncomplete):
		return cmp.Or(c.print(importSummary(r), map[string]any{"copied": r.Copied, "elements": r.Elements, "skipped": r.Skipped,
			"failed": r.Failed, "unstable": r.Unstable, "warnings": r.Warnings, "cluster-node": r.ClusterNode, "slots": r.Slots}), err)
	case errors.Is(err, importer.ErrSameServer) || errors.Is(err, importer.ErrKahunaSource):
		return usage(err)
	case errors.Is(err, importer.ErrEviction):
		return err
	case copied+skipped > 0:
		return clientFailure(fmt.Errorf("%w; %d keys were copied, run the import again to finish it", err, copied))
	case errors.As(err, new(*client.BrokenError)):
		return exit.With(exit.Unavailable, fmt.Errorf("%w (a server that requires TLS needs rediss://)", err))
	}
	return clientFailure(err)
}

func importSummary(r *importer.Report) string {
	copied, skipped := r.Counts()
	var b strings.Builder
	fmt.Fprintf(&b, "copied %d keys", copied)
	for _, kind := range slices.Sorted(maps.Keys(r.Copied)) {
		fmt.Fprintf(&b, "\n  %d %s", r.Copied[kind], kind)
	}
	fmt.Fprintf(&b, "\nskipped %d keys", skipped)
	for _, reason := range slices.Sorted(maps.Keys(r.Skipped)) {
		keys := r.Skipped[reason]
		fmt.Fprintf(&b, "\n  %d: %s%s", keys.Count, text.Escape(reason), firstKey(keys))
	}
	for _, warning := range slices.Sorted(maps.Keys(r.Warnings)) {
		keys := r.Warnings[warning]
		fmt.Fprintf(&b, "\nwarning: %s: %d%s", warning, keys.Count, firstKey(keys))
	}
	if r.Unstable.Count > 0 {
		fmt.Fprintf(&b, "\nwarning: %d collections changed while they were copied and may be inexact (first: %q); "+
			"stop their writers and run the import again", r.Unstable.Count, r.Unstable.Example)
	}
	if r.ClusterNode {
		b.WriteString("\nwarning: the source is one node of a Redis Cluster; import from each of its masters")
	}
	if r.ClusterNode && r.Slots > 0 {
		fmt.Fprintf(&b, "\nthis master has %d slots; if those of all imports do not add up to %d, import all masters again", r.Slots, op.Slots)
	}
	return b.String()
}

func firstKey(keys *importer.Keys) string {
	if keys.Example == "" {
		return ""
	}
	return fmt.Sprintf(" (first: %q)", keys.Example)
}
