package daemon

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/base/fs/privatetmp"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/logdir"
	"kahuna/internal/cluster/membership"
)

// Restored describes a new data directory.
type Restored struct {
	backup.Restored
	// Unapplied has the settings of the old cluster that the new one lacks, by name.
	Unapplied map[string]string
	// SequenceSkip is the number of values that each new sequence skips.
	SequenceSkip uint64
	// NeedsPassword means that the node serves clients only with requirepass.
	NeedsPassword bool
	// Open means that the default user needs no password.
	Open bool
}

// Restore creates the data directory cfg.DataDir from a chain of backups.
func Restore(ctx context.Context, cfg config.Config, chain archive.Chain, o backup.LoadOptions, log Logger) (done Restored, err error) {
	err = createDataDir(ctx, cfg, func(cfg *config.Config) (err error) {
		done, err = loadBackups(ctx, cfg, chain, o, log)
		return err
	})
	return done, err
}

// createDataDir calls fill with the settings of an isolated node in a temporary directory, and
// moves that to cfg.DataDir. A failure therefore leaves nothing behind.
func createDataDir(ctx context.Context, cfg config.Config, fill func(*config.Config) error) (err error) {
	if err := requireEmpty(cfg.DataDir); err != nil {
		return err
	}
	if err := privatetmp.Check(cfg.DataDir); err != nil {
		return exit.With(exit.Config, fmt.Errorf("data-dir: %w", err))
	}
	// An existing directory may be a mount point whose parent is not writable, so the temporary
	// directory goes inside it.
	dir := filepath.Clean(cfg.DataDir)
	parent := dir
	if _, err := os.Stat(dir); err != nil {
		parent = filepath.Dir(dir)
	}
	if err := fsync.MkdirAll(parent); err != nil {
		return exit.With(exit.Config, err)
	}
	isolate(&cfg)
	if cfg.DataDir, err = os.MkdirTemp(parent, filepath.Base(dir)+".restoring-*"); err != nil {
		return exit.With(exit.Config, err)
	}
	stagedLog, err := stageLog(cfg.DataDir, dir)
	if err == nil {
		err = fill(&cfg)
	}
	if err == nil {
		err = publishLog(cfg.DataDir, stagedLog)
	}
	if err == nil {
		err = moveIntoPlace(cfg.DataDir, dir)
	} else if ctx.Err() != nil {
		err = errInterrupted
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(cfg.DataDir), os.RemoveAll(stagedLog))
	}
	return nil
}

// requireEmpty returns an error if dir contains anything but an empty log directory. Both may have a lost+found.
func requireEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return exit.With(exit.Config, err)
	}
	isData := func(e os.DirEntry) bool { return e.Name() != "lost+found" }
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return isData(e) && e.Name() != logdir.Name }) {
		return exit.With(exit.Config, fmt.Errorf("data-dir = %q is not empty: the new cluster needs a new directory; choose another with --data-dir", dir))
	}
	entries, err = os.ReadDir(logdir.Path(dir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return exit.With(exit.Config, err)
	}
	if slices.ContainsFunc(entries, isData) {
		return exit.With(exit.Config, fmt.Errorf("data-dir = %q is not empty: %s has files; remove them, or choose another directory with --data-dir", dir, logdir.Path(dir)))
	}
	return nil
}

// isolate changes cfg to that of a single node on unpublished loopback ports.
func isolate(cfg *config.Config) {
	cfg.Join, cfg.ListenTLS, cfg.ClusterTLS, cfg.AdminTLS = nil, false, false, false
	cfg.PeerTLSCertFile, cfg.PeerTLSKeyFile, cfg.PeerTLSCAFile = "", "", ""
	// No client waits for this node, so a stalled disk must not fail the restore. Splits are left to
	// the restored cluster.
	cfg.Router.Timeout, cfg.Limits.SplitBytes, cfg.Limits.SplitLoad = max(cfg.Router.Timeout, 10*time.Minute), 0, 0
	cfg.BootstrapExpect, cfg.BackupTarget, cfg.GC.Restoring = 0, "", true
	cfg.AdvertiseHost, cfg.AdvertisePort, cfg.AdvertiseClusterPort, cfg.AdvertisePeerPort = "", 0, 0, 0
	cfg.SentinelListen = ""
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
func loadBackups(ctx context.Context, cfg *config.Config, chain archive.Chain, o backup.LoadOptions, log Logger) (done Restored, err error) {
	dir, err := lockDataDir(cfg.DataDir)
	if err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	// The node has no peers. A secret of its own keeps the machine's other users off its peer port.
	cfg.ClusterSecretFile = filepath.Join(cfg.DataDir, "cluster-secret")
	if err := os.WriteFile(cfg.ClusterSecretFile, []byte(rand.Text()), 0o600); err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, os.Remove(cfg.ClusterSecretFile)) }()
	ports, err := bind(ctx, cfg)
	if err != nil {
		return done, err
	}
	defer ports.close()
	pool := newClientPool(cfg)
	defer governMemory(cfg, pool, log.Logger)()
	n, err := openNode(ctx, cfg, ports, pool, log)
	if err != nil {
		return done, fmt.Errorf("cannot open the node: %w", err)
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	for n.Ready() != nil {
		if !clock.Pause(ctx, readyPoll) {
			return done, errInterrupted
		}
	}
	return n.load(ctx, chain, o)
}

// load fills a new node with the data, the users and the settings of the backups.
func (k *kahunaNode) load(ctx context.Context, chain archive.Chain, o backup.LoadOptions) (done Restored, err error) {
	done.Restored, err = backup.Load(ctx, k.node, chain, o)
	if err != nil {
		return done, err
	}
	done.Unapplied, err = k.restoreSettings(ctx, o.SequenceSkip)
	if err != nil {
		return done, err
	}
	if err := k.settings.CatchUp(ctx); err != nil {
		return done, err
	}
	h := k.handler.Load()
	done.SequenceSkip = h.SequenceSkip.Load()
	done.NeedsPassword = h.Auth().CheckPassword() != nil
	user := h.Auth().Users.Default().User()
	done.Open = user.Open()
	// The peer port of a starting node listens before the node knows its users.
	return done, k.node.Identity().SetProtected(!opensPeerPort(user))
}

var errInterrupted = errors.New("interrupted; the temporary files were removed")
