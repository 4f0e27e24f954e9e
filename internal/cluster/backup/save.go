package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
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
	DataDir       string               // A backup on the same disk stops at the disk's reserve.
	Meta          archive.MetaSelector // If it is nil, no entry of the meta store is backed up.
	EncryptionKey string               // If it is not empty, all backups are encrypted with it.
	// MustEncrypt, if not nil, reports whether another member has a key. A node without one then makes no backup.
	MustEncrypt func() bool
	Logger      zerolog.Logger
}

// Saver creates backups on this node.
type Saver struct {
	o Options // mu guards EncryptionKey.

	mu   sync.Mutex
	jobs []*job // The backups in progress.
}

// NewSaver returns a Saver.
func NewSaver(o Options) *Saver { return &Saver{o: o} }

// SetEncryptionKey replaces Options.EncryptionKey for the backups that start later.
func (s *Saver) SetEncryptionKey(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.o.EncryptionKey = key
}

func (s *Saver) encryptionKey() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.o.EncryptionKey
}

// begin registers a backup and takes its snapshot. The caller must close the job.
func (s *Saver) begin(ctx context.Context, kind jobKind, path string, since op.Timestamp) (j *job, err error) {
	j = &job{saver: s, kind: kind, began: time.Now(), info: Info{Since: since, Path: path, Node: s.o.NodeName, Running: true, Scheduled: kind == toTarget}}
	j.key = s.encryptionKey()
	if j.key == "" && s.o.MustEncrypt != nil && s.o.MustEncrypt() {
		return nil, fmt.Errorf("%w: node %s has no backup-encryption-key, but another node has one; set it there too, or use another node", ErrFile, s.o.NodeName)
	}
	if err := s.addJob(j); err != nil {
		return nil, err
	}
	if since > 0 {
		err = s.checkBase(ctx, since)
	}
	if err == nil {
		j.snap, err = takeSnapshot(ctx, s.o.Node)
	}
	if err != nil {
		s.removeJob(j)
		return nil, err
	}
	return j, nil
}

func (s *Saver) addJob(j *job) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	same := slices.DeleteFunc(slices.Clone(s.jobs), func(other *job) bool { return other.kind != j.kind })
	if len(same) >= jobsMax[j.kind] {
		return fmt.Errorf("%w: this node is already writing a backup to %s; BACKUP LIST shows its progress", router.ErrTryAgain, same[0].info.Path)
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
		if j.info.Running {
			all = append(all, j.info)
		}
	}
	return all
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
	j, err := s.begin(ctx, toFile, path, since)
	if err != nil {
		return done, err
	}
	defer j.Close()
	if err := j.startFile(ctx, since); err != nil {
		return done, err
	}
	err = target.WriteFile(path, s.o.Node.Identity().Node(), func(w io.Writer) error { return j.writeTo(ctx, w, filepath.Dir(path)) })
	switch {
	case errors.Is(err, gc.ErrCollected), errors.Is(err, router.ErrTryAgain), errors.Is(err, router.ErrClusterDown):
		return done, err
	case err != nil:
		return done, fmt.Errorf("%w: %w", ErrFile, err)
	}
	err = j.Commit(ctx, path)
	return j.info, err
}

// Open starts a backup for a client: a full one if since is 0, and otherwise an incremental one.
// client describes the client in List. The caller must close the stream.
func (s *Saver) Open(ctx context.Context, client string, since op.Timestamp) (Stream, error) {
	j, err := s.begin(ctx, toClient, client, since)
	if err != nil {
		return nil, err
	}
	if err := j.startFile(ctx, since); err != nil {
		j.Close()
		return nil, err
	}
	return j, nil
}
