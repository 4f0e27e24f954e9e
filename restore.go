package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fsync"
	"kahuna/internal/cluster/backup"
	cluster "kahuna/internal/cluster/node"
)

const restoreDescription = `Makes a new data directory from a backup, and from those that go on from it (SINCE), in their order. Then start a
server on it, which is a cluster of one node, and join others to it.

Settings come from the environment and the settings file, as for kahuna server. Nothing is left behind when it fails or is interrupted.`

func (p program) restoreCommand() *cli.Command {
	var chosen []cli.Flag
	for _, f := range flags() {
		switch f.Names()[0] {
		case "config", "data-dir", "node-name", "partitions", "replication-factor": // the last two are of no effect later
			chosen = append(chosen, f)
		}
	}
	command := clientCommand("restore", "FILE [FILE...] [options]", "make a data directory from backups", chosen, p.restore)
	command.Description = restoreDescription
	return command
}

func (p program) restore(c *cli.Context, files, rest []string) error {
	if files = append(files, rest...); len(files) == 0 {
		return usage(errors.New("the file of the backup is missing; see kahuna restore --help"))
	}
	cfg, err := config.Load(config.Sources{Flag: given(c), Environ: p.environ, ReadFile: os.ReadFile})
	if err != nil {
		return &failure{exitSetting, err}
	}
	cfg.LogLevel = zerolog.LevelWarnValue // that a server starts and stops is nothing that the user has to know here
	log, level, err := newLogger(p.log, cfg)
	if err != nil {
		return &failure{exitSetting, err}
	}
	if err := vacant(cfg.DataDir); err != nil {
		return err
	}
	ctx, release := untilSignal(c.Context, log, p.exit)
	defer release()
	dir := filepath.Clean(cfg.DataDir)
	beside := dir // inside of one that is there: a disk may be mounted there, and what is around it may be another's
	if _, err := os.Stat(dir); err != nil {
		beside = filepath.Dir(dir)
	}
	if err := makeDir(beside); err != nil {
		return &failure{exitSetting, err}
	}
	alone(cfg)
	if cfg.DataDir, err = os.MkdirTemp(beside, filepath.Base(dir)+".restoring-*"); err != nil {
		return &failure{exitSetting, err}
	}
	done, err := p.fill(ctx, cfg, files, log, level)
	if err == nil {
		err = takePlace(cfg.DataDir, dir)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(cfg.DataDir))
	}
	_, err = fmt.Fprintf(p.out, "%d keys, %d sequences and %d locks are in %s. Start it with: kahuna server --data-dir %s\n", done.Keys, done.Sequences, done.Locks, dir, dir)
	return err
}

// vacant refuses a directory that has something in it, save for what a new disk has that is mounted there.
func vacant(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return &failure{exitSetting, err}
	}
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" }) {
		return &failure{exitSetting, fmt.Errorf("data-dir = %q is not empty: a backup is restored to a new directory; choose another with --data-dir", dir)}
	}
	return nil
}

// alone makes the settings those of a node that nobody talks to.
func alone(cfg *config.Config) {
	cfg.Join, cfg.ListenTLS, cfg.ClusterTLS = nil, false, false
	cfg.AdvertiseHost = ""
	for _, address := range []*string{&cfg.Listen, &cfg.ClusterListen, &cfg.PeerListen, &cfg.AdminListen} {
		*address = "127.0.0.1:0"
	}
}

// takePlace gives a directory its name, for good, or moves all that it has to the one that it is in.
func takePlace(from, to string) error {
	if filepath.Dir(from) != to {
		if err := os.Rename(from, to); err != nil {
			return err
		}
		return fsync.Sync(filepath.Dir(to))
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, identity := range []bool{false, true} { // which goes last: without it no server takes what is there for whole
		for _, e := range entries {
			if (e.Name() == cluster.IdentityFile) != identity {
				continue
			}
			if err := os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
				return err
			}
		}
		if err := fsync.Sync(to); err != nil {
			return err
		}
	}
	return os.Remove(from)
}

// fill opens a new node and writes the backups to it.
func (p program) fill(ctx context.Context, cfg *config.Config, files []string, log zerolog.Logger, level *logLevel) (done backup.Restored, err error) {
	dir, err := lockDataDir(cfg.DataDir)
	if err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	ports, err := bind(ctx, cfg)
	if err != nil {
		return done, err
	}
	defer ports.close()
	n, err := openNode(cfg, ports, log, level)
	if err != nil {
		return done, fmt.Errorf("the node can't be opened: %w", err)
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	for n.Ready() != nil {
		if !clock.Pause(ctx, readyPoll) {
			return done, errInterrupted
		}
	}
	done, err = backup.Load(ctx, n.node, files, p.showProgress())
	if err != nil && ctx.Err() != nil {
		err = errInterrupted
	}
	return done, err
}

var errInterrupted = errors.New("interrupted; nothing is left of it")

// showProgress prints how far a restore is, every second.
func (p program) showProgress() func(backup.Progress) {
	last := time.Now()
	return func(at backup.Progress) {
		if now := time.Now(); now.Sub(last) >= time.Second {
			last = now
			fmt.Fprintf(p.log, "restoring: %d names, %d of %d MiB\n", at.Names, at.Read>>20, at.All>>20)
		}
	}
}
