package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/op"
)

// cleanupTimeout bounds the requests that follow a backup whose context has ended.
const cleanupTimeout = 5 * time.Second

// ErrFile reports that a backup file or target is invalid or cannot be read or written.
var ErrFile = archive.ErrFile

// Node provides the services that backups and restores use. *node.Node implements it.
type Node interface {
	Identity() *membership.Identity
	Router() *router.Router
	Meta() *meta.Store
	GC() *gc.Collector
	TSO() *tso.Service
}

// Options configure a Saver.
type Options struct {
	Node          Node
	NodeName      string
	DataDir       string   // A backup on the same disk stops at the disk's reserve.
	MetaPrefixes  []string // The key prefixes of the meta store entries to back up.
	EncryptionKey string   // If it is not empty, all backups are encrypted with it.
	Logger        zerolog.Logger
}

// Saver creates backups on this node.
type Saver struct {
	o    Options
	mu   sync.Mutex
	jobs []*job // The backups in progress.
}

// NewSaver returns a Saver.
func NewSaver(o Options) *Saver { return &Saver{o: o} }

// jobKind is the destination of a backup.
type jobKind int

const (
	toFile jobKind = iota
	toClient
	toTarget
)

// jobsMax limits the concurrent backups of a node. The kinds are independent, so that neither a
// slow client nor the schedule makes another backup fail.
var jobsMax = [...]int{toFile: 1, toClient: 4, toTarget: 1}

// job is a backup in progress.
type job struct {
	kind  jobKind
	began time.Time
	mu    sync.Mutex
	info  Info
}

func (j *job) update(fn func(*Info)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	fn(&j.info)
}

func (j *job) progress() Info {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.info
}

// begin registers a backup and takes its snapshot. The caller must call end unless begin fails.
func (s *Saver) begin(ctx context.Context, kind jobKind, path string, since op.Timestamp) (j *job, snap *snapshot, err error) {
	j = &job{kind: kind, began: time.Now(), info: Info{Since: since, Path: path, Node: s.o.NodeName, Running: true, Scheduled: kind == toTarget}}
	if err := s.addJob(j); err != nil {
		return nil, nil, err
	}
	if since > 0 {
		err = s.checkBase(ctx, since)
	}
	if err == nil {
		snap, err = takeSnapshot(ctx, s.o.Node)
	}
	if err != nil {
		s.removeJob(j)
	}
	return j, snap, err
}

func (s *Saver) end(ctx context.Context, j *job, snap *snapshot) {
	snap.release(ctx)
	s.removeJob(j)
}

func (s *Saver) addJob(j *job) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	same := slices.DeleteFunc(slices.Clone(s.jobs), func(other *job) bool { return other.kind != j.kind })
	if len(same) >= jobsMax[j.kind] {
		return fmt.Errorf("%w: this node is already writing a backup to %s; BACKUP LIST shows its progress", router.ErrTryAgain, same[0].progress().Path)
	}
	s.jobs = append(s.jobs, j)
	return nil
}

func (s *Saver) removeJob(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.jobs = slices.DeleteFunc(s.jobs, func(other *job) bool { return other == j })
}

// running returns the progress of the backups on this node.
func (s *Saver) running() (all []Info) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range s.jobs {
		if i := j.progress(); i.Running {
			all = append(all, i)
		}
	}
	return all
}

// complete logs a backup whose file is durable, and adds it to the catalog.
func (s *Saver) complete(ctx context.Context, j *job) (Info, error) {
	j.update(func(i *Info) { i.Running = false })
	done := j.progress()
	s.o.Logger.Info().Str("path", done.Path).Uint64("id", uint64(done.ID)).Int64("names", done.Names).Int64("bytes", done.Bytes).
		Dur("took-ms", time.Since(j.began)).Msg("backup completed")
	return done, s.addToCatalog(ctx, &done)
}

// Save writes a backup to a new file on this node: a full one if since is 0, and otherwise an
// incremental one based on the backup with that ID. The file is durable when Save returns. After an
// error there is no file, except after router.ErrUncertain, when the file is complete but may be
// missing from the catalog.
func (s *Saver) Save(ctx context.Context, path string, since op.Timestamp) (done Info, err error) {
	path, err = filepath.Abs(path)
	if err != nil {
		return done, fmt.Errorf("%w: %w", ErrFile, err)
	}
	j, snap, err := s.begin(ctx, toFile, path, since)
	if err != nil {
		return done, err
	}
	defer s.end(ctx, j, snap)
	e, err := s.newExport(ctx, j, snap, since)
	if err != nil {
		return done, err
	}
	err = target.WriteFile(path, s.o.Node.Identity().Node(), func(w io.Writer) error {
		return e.writeTo(ctx, w, s.diskCheck(filepath.Dir(path)))
	})
	switch {
	case errors.Is(err, gc.ErrCollected), errors.Is(err, router.ErrTryAgain), errors.Is(err, router.ErrClusterDown):
		return done, err
	case err != nil:
		return done, fmt.Errorf("%w: %w", ErrFile, err)
	}
	return s.complete(ctx, j)
}

// diskCheck returns a function that fails while a backup to dir would use up the reserve of the
// data directory's disk.
func (s *Saver) diskCheck(dir string) func() error {
	var a, b syscall.Stat_t
	shared := syscall.Stat(dir, &a) == nil && syscall.Stat(s.o.DataDir, &b) == nil && a.Dev == b.Dev
	return func() error {
		if shared && s.o.Node.GC().Disk().Low() {
			return errors.New("the disk of the data directory is nearly full; write the backup to another disk")
		}
		return nil
	}
}
