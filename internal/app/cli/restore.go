package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/daemon"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/backup"
)

const restoreDescription = `Creates a data directory from a full backup and, in order, the incremental backups (SINCE) that
follow it. Start a server on the directory to get a one-node cluster, then join the other nodes to it.

Settings are read from the environment and the settings file, as for kahuna server. A restore that
fails or is interrupted leaves no files behind.`

func (p program) restoreCommand() *cli.Command {
	var chosen []cli.Flag
	for _, f := range flags() {
		switch f.Names()[0] {
		// the last two cannot be set later
		case "config", "data-dir", "node-name", "partitions", "replication-factor":
			chosen = append(chosen, f)
		}
	}
	command := clientCommand("restore", "FILE [FILE...] [options]", "create a data directory from backups", chosen, p.restore)
	command.Description = restoreDescription
	return command
}

// showProgress returns a function that prints the progress of a restore once a second.
func (p program) showProgress() func(backup.Progress) {
	last := time.Now()
	return func(at backup.Progress) {
		if now := time.Now(); now.Sub(last) >= time.Second {
			last = now
			fmt.Fprintf(p.log, "restoring: %d keys, %d of %d MiB\n", at.Names, at.Read>>20, at.All>>20)
		}
	}
}

func (p program) restore(c *cli.Context, files, rest []string) error {
	if files = append(files, rest...); len(files) == 0 {
		return usage(errors.New("missing backup file; see kahuna restore --help"))
	}
	cfg, err := p.loadConfig(c)
	if err != nil {
		return exit.With(exit.Config, err)
	}
	cfg.LogLevel = zerolog.LevelWarnValue // hides the start and stop of the temporary node
	log, err := daemon.NewLogger(p.log, cfg)
	if err != nil {
		return exit.With(exit.Config, err)
	}
	ctx, release := untilSignal(c.Context, log.Logger, p.exit)
	defer release()
	done, err := daemon.Restore(ctx, *cfg, files, log, p.showProgress())
	if err != nil {
		return err
	}
	dir := text.Escape(filepath.Clean(cfg.DataDir))
	_, err = fmt.Fprintf(p.out, "%d keys, %d sequences and %d locks are in %s. Start it with: kahuna server --data-dir %s\n",
		done.Keys, done.Sequences, done.Locks, dir, dir)
	return err
}
