package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/recovery"
	"kahuna/internal/cluster/backup/target"
)

// Recover creates the data directory cfg.DataDir from the surviving data directories o.Dirs, which
// it does not change. It returns what was recovered, and a report of what may be lost.
func Recover(ctx context.Context, cfg config.Config, o recovery.Options, load backup.LoadOptions, log Logger) (done Restored, report recovery.Report, err error) {
	for _, dir := range o.Dirs {
		if isInside(cfg.DataDir, dir) {
			return done, report, exit.With(exit.Config, fmt.Errorf("data-dir = %q is in the surviving directory %s, which must not change; "+
				"choose a new directory with --data-dir", cfg.DataDir, dir))
		}
		unlock, err := lockForReading(dir)
		if err != nil {
			return done, report, err
		}
		defer unlock()
	}
	err = createDataDir(ctx, cfg, func(cfg *config.Config) (err error) {
		o.Scratch, o.Meta = filepath.Join(cfg.DataDir, "survivors"), backupMeta
		o.MetaIfLost = []archive.MetaEntry{passwordRequired} // The lost meta group may have required one.
		o.BoundAhead = cfg.TSO.BoundAhead
		path := filepath.Join(cfg.DataDir, "salvaged.kahuna")
		err = target.WriteFile(path, "recover", func(w io.Writer) (err error) {
			report, err = recovery.Salvage(ctx, o, w)
			return err
		})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.Remove(path)) }()
		chain, err := archive.OpenChain([]archive.Source{{Name: path, Open: func() (io.ReadCloser, error) { return os.Open(path) }}}, "")
		if err != nil {
			return err
		}
		done, err = loadBackups(ctx, cfg, chain, load, log)
		return err
	})
	return done, report, err
}

// isInside reports whether path, which need not exist, is dir or lies below it.
func isInside(path, dir string) bool {
	outer, err := os.Stat(dir)
	if err != nil {
		return false
	}
	path, _ = filepath.Abs(path)
	for ; ; path = filepath.Dir(path) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		if info, err := os.Stat(path); err == nil && os.SameFile(info, outer) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}

// lockForReading keeps servers from using a data directory, without writing to it.
func lockForReading(dir string) (unlock func(), err error) {
	f, err := os.Open(filepath.Join(dir, lockName))
	if err != nil {
		return func() {}, nil // No server uses it. Reading it reports any other problem.
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		defer f.Close()
		return nil, exit.With(exit.Busy, fmt.Errorf("data directory %s is in use by process %s; stop that server first", dir, owner(f)))
	}
	return func() { f.Close() }, nil
}
