package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/recovery"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/op"
)

const backupSources = `Name a full backup and, in order, the incremental backups that follow it. Each is a file, an object
(s3://BUCKET/KEY) or - for standard input. A backup target, which is a directory or s3://BUCKET/PREFIX,
stands for its newest chain, or for the one that covers --to-time.

Settings are read from the environment and the settings file, as for kahuna server.`

const restoreDescription = `Creates a data directory from backups. Start a server on the directory to get a one-node cluster, then
join the other nodes to it. A restore that fails or is interrupted leaves no files behind.

` + backupSources

const recoverDescription = `Creates a data directory from the data directories that survive the loss of a majority. Their servers
must be stopped, and the directories are not changed. Start a server on the new directory to get a
one-node cluster, then join empty nodes to it. The command prints which writes may be lost.

It needs free space beside the new directory for a copy of the surviving ones.`

// settingFlags returns the flags of the settings whose names start with one of the prefixes.
func settingFlags(prefixes ...string) []cli.Flag {
	return slices.DeleteFunc(flags(), func(f cli.Flag) bool {
		return !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(f.Names()[0], prefix) })
	})
}

// sourceFlags returns the flags of the commands that read backups.
func sourceFlags() []cli.Flag {
	return append([]cli.Flag{
		&cli.StringFlag{Name: "to-time", Usage: "the `TIME` whose state is wanted: " + config.TimeForms, DefaultText: "that of the last backup"},
		&cli.StringFlag{Name: "cluster", Usage: "the `ID` of the cluster, if a target has backups of several", DefaultText: "the only one"},
		&cli.BoolFlag{Name: "allow-unencrypted", Usage: "accept a file without encryption although backup-encryption-key is set [$KAHUNA_ALLOW_UNENCRYPTED=1]"},
	}, settingFlags("backup-encryption-", "backup-s3-")...)
}

// newClusterFlags returns the flags of the commands that create a data directory.
func newClusterFlags() []cli.Flag {
	return append(settingFlags("config", "data-dir", "node-name", "partitions", "replication-factor", "memory-bytes-max"),
		&cli.StringFlag{Name: "sequence-skip", DefaultText: "required",
			Usage: "advance every sequence, also one that is created later, by `N` values, so that it does not repeat those that the old cluster issued last"},
		&cli.BoolFlag{Name: "reset-clock", Usage: "start cluster time at this machine's clock, even if the old cluster was ahead of it; timestamps and fencing tokens then fall"})
}

func restoreCommand() *cli.Command {
	command := clientCommand("restore", "FILE [FILE...] --sequence-skip N [options]", "create a data directory from backups", append(newClusterFlags(), sourceFlags()...), restore)
	command.Description = restoreDescription
	return command
}

func verifyCommand() *cli.Command {
	command := clientCommand("verify", "FILE [FILE...] [options]", "check a chain of backups without restoring it", append(settingFlags("config"), sourceFlags()...), verify)
	command.Description = "Reads the backups completely, and prints the times that they cover.\n\n" + backupSources
	return command
}

func recoverCommand() *cli.Command {
	flags := append(newClusterFlags(),
		&cli.BoolFlag{Name: "allow-missing-ranges", Usage: "continue if a range of keys has no surviving replica, and leave it empty, " +
			"or if a replica has lost records or its log, or may lack its part of a transaction"},
		&cli.BoolFlag{Name: "whole-transactions", Usage: "if a range may lack its part of a transaction, drop all writes after that range's last one"})
	command := clientCommand("recover", "DIR [DIR...] --sequence-skip N [options]", "create a data directory from the survivors of a lost majority", flags, recoverDirectories)
	command.Description = recoverDescription
	return command
}

// offline runs a command that has the server's settings but no server, until it ends or a signal
// arrives.
func offline(c *invocation, run func(context.Context, *config.Config, daemon.Logger) error) error {
	sources := c.configSources()
	sources.Ignore = func(s config.Setting) bool { return !neededOffline(c, s) }
	cfg, err := config.Load(sources)
	if err != nil {
		return exit.With(exit.Config, err)
	}
	cfg.LogLevel = zerolog.LevelWarnValue // hides the start and stop of the temporary node
	log, err := daemon.NewLogger(c.log, cfg)
	if err != nil {
		return exit.With(exit.Config, err)
	}
	defer log.Flush()
	ctx, release := untilSignal(c.ctx, signalPolicy{log: log.Logger, exit: c.exit})
	defer release()
	return run(ctx, cfg, log)
}

// neededOffline reports whether restore, recover or backup verify needs a setting. They run on any
// machine with the settings file of a lost node, but without the files of its other secrets.
func neededOffline(c *invocation, s config.Setting) bool {
	switch {
	case strings.HasPrefix(s.Key, "backup-s3-"):
		return slices.ContainsFunc(slices.Concat(c.args, c.rest), target.IsURL)
	case strings.HasPrefix(s.Key, "backup-encryption-key"):
		return c.Command.Name != "recover"
	}
	return !s.Secret() && s.Key != "backup-target" && !strings.HasPrefix(s.Key, "cluster-secret")
}

// toTime returns the timestamp of --to-time, or 0.
func toTime(c *invocation) (op.Timestamp, error) {
	number, err := c.timeFlag("to-time")
	if err != nil || number == "" {
		return 0, err
	}
	n, _ := strconv.ParseInt(number, 10, 64)
	if n < 0 {
		return max(op.FromUnixMilli(time.Now().UnixMilli()+n), 1), nil
	}
	if ts, ok := op.AbsoluteTime(n); ok {
		return ts, nil
	}
	return 0, usage(fmt.Errorf("--to-time: %q is not a time; use %s", c.String("to-time"), config.TimeForms))
}

// openChain opens the backups that the arguments name, and checks that they cover --to-time.
func openChain(ctx context.Context, c *invocation, cfg *config.Config) (chain archive.Chain, at op.Timestamp, err error) {
	locations := append(c.args, c.rest...)
	if len(locations) == 0 {
		return nil, 0, usage(fmt.Errorf("missing backup file; %s", seeHelp(c.Context)))
	}
	if at, err = toTime(c); err != nil {
		return nil, 0, err
	}
	sources, err := target.Sources(ctx, locations, target.Selection{S3: cfg.BackupS3, At: at, Cluster: c.String("cluster")})
	if err != nil {
		return nil, 0, err
	}
	if chain, err = archive.OpenChain(sources, cfg.BackupEncryptionKey, cfg.BackupAlternateKey); err != nil {
		return nil, 0, err
	}
	if _, err := chain.Covering(cmp.Or(at, chain.Last().ID)); err != nil {
		chain.Close()
		return nil, 0, fmt.Errorf("--to-time: %w", err)
	}
	if err := checkEncrypted(c, cfg, chain); err != nil {
		chain.Close()
		return nil, 0, err
	}
	return chain, at, nil
}

// checkEncrypted rejects an unencrypted file if a key is set, because anyone who can write to the
// backup target could have made it. If the user allows such files, it warns of each.
func checkEncrypted(c *invocation, cfg *config.Config, chain archive.Chain) error {
	allowed, _ := config.ParseBool(c.option("allow-unencrypted"))
	for _, f := range chain {
		if cfg.BackupEncryptionKey == "" || f.Encrypted() {
			continue
		}
		problem := text.Escape(f.Name) + " is not encrypted, so backup-encryption-key does not prove where it comes from"
		if !allowed {
			return errors.New(problem + "; pass --allow-unencrypted if you trust the file")
		}
		c.warn("%s", problem)
	}
	return nil
}

func (c *invocation) warn(format string, args ...any) {
	fmt.Fprintf(c.log, "kahuna: warning: "+format+"\n", args...)
}

func verify(c *invocation) error {
	return offline(c, func(ctx context.Context, cfg *config.Config, _ daemon.Logger) error {
		chain, _, err := openChain(ctx, c, cfg)
		if err != nil {
			return err
		}
		defer chain.Close()
		for _, f := range chain {
			if err := f.Read(func(in *archive.Reader) error { return verifyFile(ctx, c.out, f.Name, in) }); err != nil {
				return err
			}
		}
		_, err = fmt.Fprintf(c.out, "OK: %s\n", chain.Coverage())
		return err
	})
}

func verifyFile(ctx context.Context, out io.Writer, name string, in *archive.Reader) error {
	if err := in.Contents(func([]op.RowVersion) error { return ctx.Err() }, func(archive.MetaEntry) error { return nil }); err != nil {
		return err
	}
	kind := "full"
	if in.Since > 0 {
		kind = fmt.Sprint("incremental since ", in.Since)
	}
	if in.Encrypted() {
		kind += ", encrypted"
	}
	_, err := fmt.Fprintf(out, "%s: backup %d, %s, %d records, %s\n", text.Escape(name), in.ID, kind, in.Names(), formatBytes(in.Offset()))
	return err
}

// loadOptions returns the options that restore and recover share.
func loadOptions(c *invocation, doing string) (o backup.LoadOptions, err error) {
	if !c.IsSet("sequence-skip") {
		return o, usage(errors.New("missing --sequence-skip, without which sequences would repeat the last numbers of the old cluster. " +
			"Pass --sequence-skip N, where N exceeds how many numbers any sequence, even a new one, has issued in the lost writes, or 0 if none has issued any"))
	}
	o.SequenceSkip, err = strconv.ParseUint(c.String("sequence-skip"), 10, 64)
	if err != nil {
		return o, usage(fmt.Errorf("--sequence-skip: %q is not a number of values; use a whole number from 0", c.String("sequence-skip")))
	}
	o.ResetClock = c.Bool("reset-clock")
	due := everySecond()
	o.Progress = func(at backup.Progress) {
		switch {
		case !due():
		case at.Read <= at.All:
			fmt.Fprintf(c.log, "%s: %d keys, %d of %d MiB\n", doing, at.Names, at.Read>>20, at.All>>20)
		default:
			fmt.Fprintf(c.log, "%s: %d keys, %d MiB\n", doing, at.Names, at.Read>>20)
		}
	}
	return o, nil
}

func restore(c *invocation) error {
	load, err := loadOptions(c, "restoring")
	if err != nil {
		return err
	}
	return offline(c, func(ctx context.Context, cfg *config.Config, log daemon.Logger) error {
		chain, at, err := openChain(ctx, c, cfg)
		if err != nil {
			return err
		}
		defer chain.Close()
		load.At = at
		done, err := daemon.Restore(ctx, *cfg, chain, load, log)
		if err != nil {
			return err
		}
		passToOwner(c, cfg.DataDir)
		last := chain.Last()
		fmt.Fprintf(c.log, "restored the state at %s from backup %d\n", archive.FormatTime(cmp.Or(at, last.ID)), last.ID)
		if done.Inexact > 0 {
			c.warn("%d keys were written with NOREV, so their values at that time are not known; they have a later or an earlier one", done.Inexact)
		}
		if done.Reset {
			c.warn("a sequence was deleted or moved back after that time, so the backups may lack the last numbers that it issued before; " +
				"check the sequences with SEQSCAN, and advance them with SEQSET before clients connect")
		}
		if done.Open && last.ClusterVersion < op.V11 {
			c.warn("a backup of cluster version %s may not record that the nodes had requirepass; if they had, start the new node with it, "+
				"or every local user can read and change the data", last.ClusterVersion)
		}
		c.warn("locks that the old cluster granted after %s are free again, although their holders may still be working. "+
			"Stop the old cluster and its clients, and wait for the longest lease before clients connect", archive.FormatTime(cmp.Or(at, last.ID)))
		return printNewCluster(c, cfg, done)
	})
}

func recoverDirectories(c *invocation) error {
	dirs := append(c.args, c.rest...)
	if len(dirs) == 0 {
		return usage(errors.New("missing surviving data directory; see kahuna recover --help"))
	}
	load, err := loadOptions(c, "recovering")
	if err != nil {
		return err
	}
	return offline(c, func(ctx context.Context, cfg *config.Config, log daemon.Logger) error {
		o := recovery.Options{Dirs: dirs, AllowMissing: c.Bool("allow-missing-ranges"), WholeTransactions: c.Bool("whole-transactions")}
		done, report, err := daemon.Recover(ctx, *cfg, o, load, log)
		switch {
		case errors.Is(err, recovery.ErrMissing):
			return fmt.Errorf("%w; add a directory that has it, or pass --allow-missing-ranges to continue without its data", err)
		case errors.Is(err, recovery.ErrUnverified):
			return fmt.Errorf("%w; add a directory with another replica of it, pass --whole-transactions to drop all writes after that time, "+
				"or pass --allow-missing-ranges to keep them at that risk", err)
		case err != nil:
			return err
		}
		passToOwner(c, cfg.DataDir)
		fmt.Fprintln(c.out, escaper(text.Escape).join(report.Lines, "\n"))
		return printNewCluster(c, cfg, done)
	})
}

// printNewCluster prints the content of a new data directory.
func printNewCluster(c *invocation, cfg *config.Config, done daemon.Restored) error {
	warnOfClock(c, done)
	if done.Released > 0 {
		c.warn("%d keys and locks were released, because their leases are lost", done.Released)
	}
	if done.Legacy > 0 {
		c.warn("%d names from release 1.0.0 that begin with the database tag, such as %q, were left out; the old cluster could not read them either. "+
			"To get them back, restore a backup from before its upgrade", done.Legacy, done.LegacyName)
	}
	if done.Exhausted > 0 {
		c.warn("--sequence-skip has exhausted %d sequences; SEQSET ... FORCE moves one back", done.Exhausted)
	}
	for _, name := range slices.Sorted(maps.Keys(done.Unapplied)) {
		fmt.Fprintf(c.log, "the old cluster had %s = %q; if that suits the new nodes, set it again with CONFIG SET\n", text.Escape(name), done.Unapplied[name])
	}
	if done.SequenceSkip > 0 {
		fmt.Fprintln(c.log, daemon.DescribeSequenceSkip(done.SequenceSkip))
	}
	if done.NeedsPassword {
		fmt.Fprintln(c.log, "the old cluster had a password, so the new node serves clients only with requirepass or requirepass-file")
	}
	dir, start := filepath.Clean(cfg.DataDir), "kahuna server"
	if cfg.File != "" { // It has the passwords and the settings for joining other nodes.
		start += " --config " + text.ShellWord(cfg.File)
	} else if done.NeedsPassword {
		start += " --requirepass-file FILE"
	}
	_, err := fmt.Fprintf(c.out, "%d keys, %d sequences and %d locks are in %s. Start it with: %s --data-dir %s\n",
		done.Keys, done.Sequences, done.Locks, text.Escape(dir), start, text.ShellWord(dir))
	return err
}

// warnOfClock warns if the new cluster is ahead of the wall clock, or behind the old cluster.
func warnOfClock(c *invocation, done daemon.Restored) {
	const costs = "Restart all clients, and reset the highest fencing token at every resource that checks one; see docs/operations/clocks.md"
	switch {
	case done.Rewound > 0:
		c.warn("cluster time was set back by %s, so new timestamps, fencing tokens and lease IDs are lower than those of the old cluster. %s", text.Duration(done.Rewound), costs)
	case c.Bool("reset-clock"):
		c.warn("new timestamps and fencing tokens may be lower than those that the old cluster issued last. %s", costs)
	case done.Ahead > 0:
		c.warn("cluster time is %s ahead of this machine's clock. For the next %s, TTLs last up to twice as long and absolute times are refused. "+
			"If this machine's clock is right, --reset-clock returns to it; see docs/operations/clocks.md for the cost", text.Duration(done.Ahead), text.Duration(2*done.Ahead))
	}
}
