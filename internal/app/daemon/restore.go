package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fsync"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/membership"
)

// Restore creates the data directory cfg.DataDir from a chain of backup files. It loads them into a
// temporary directory and moves that into place, so a failed restore leaves nothing behind.
func Restore(ctx context.Context, cfg config.Config, files []string, log Logger, progress func(backup.Progress)) (done backup.Restored, err error) {
	if err := requireEmpty(cfg.DataDir); err != nil {
		return done, err
	}
	// An existing directory may be a mount point whose parent is not writable, so the temporary
	// directory goes inside it.
	dir := filepath.Clean(cfg.DataDir)
	parent := dir
	if _, err := os.Stat(dir); err != nil {
		parent = filepath.Dir(dir)
	}
	if err := makeDir(parent); err != nil {
		return done, exit.With(exit.Config, err)
	}
	isolate(&cfg)
	if cfg.DataDir, err = os.MkdirTemp(parent, filepath.Base(dir)+".restoring-*"); err != nil {
		return done, exit.With(exit.Config, err)
	}
	if done, err = loadBackups(ctx, &cfg, files, log, progress); err == nil {
		err = moveIntoPlace(cfg.DataDir, dir)
	}
	if err != nil {
		return done, errors.Join(err, os.RemoveAll(cfg.DataDir))
	}
	return done, nil
}

// requireEmpty returns an error if dir contains anything but lost+found.
func requireEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return exit.With(exit.Config, err)
	}
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" }) {
		return exit.With(exit.Config, fmt.Errorf("data-dir = %q is not empty: a backup is restored to a new directory; choose another with --data-dir", dir))
	}
	return nil
}

// isolate changes cfg to that of a single node on unpublished loopback ports.
func isolate(cfg *config.Config) {
	cfg.Join, cfg.ListenTLS, cfg.ClusterTLS, cfg.AdminTLS = nil, false, false, false
	cfg.AdvertiseHost = ""
	for _, address := range []*string{&cfg.Listen, &cfg.ClusterListen, &cfg.PeerListen, &cfg.AdminListen} {
		*address = "127.0.0.1:0"
	}
}

// moveIntoPlace durably renames from to to. If from is inside to, it moves from's entries up
// instead.
func moveIntoPlace(from, to string) error {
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
	// The identity file moves last. Without it, no server accepts the directory as complete.
	for _, identity := range []bool{false, true} {
		for _, e := range entries {
			if (e.Name() == membership.IdentityFile) != identity {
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

// loadBackups opens a new node and loads the backups into it.
func loadBackups(ctx context.Context, cfg *config.Config, files []string, log Logger, progress func(backup.Progress)) (done backup.Restored, err error) {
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
	pool := newClientPool(cfg)
	defer governMemory(cfg, pool, log.Logger)()
	n, err := openNode(cfg, ports, pool, log.Logger, log.level)
	if err != nil {
		return done, fmt.Errorf("cannot open the node: %w", err)
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	for n.Ready() != nil {
		if !clock.Pause(ctx, readyPoll) {
			return done, errInterrupted
		}
	}
	done, err = backup.Load(ctx, n.node, files, progress)
	if err != nil && ctx.Err() != nil {
		err = errInterrupted
	}
	return done, err
}

var errInterrupted = errors.New("restore interrupted; its temporary files were removed")
