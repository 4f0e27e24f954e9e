package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
)

// Stream is a backup that a client reads part by part. The node reads a page only when the client
// asks for it, so a slow client costs no memory. A Stream is not safe for concurrent use.
type Stream interface {
	// ID returns the backup's ID.
	ID() op.Timestamp
	// Next returns the next part of the file, which may be empty and is valid until the next call.
	// It returns io.EOF after the last part.
	Next(ctx context.Context) ([]byte, error)
	// Commit adds the backup to the catalog, once the client has stored all of it at path.
	Commit(ctx context.Context, path string) error
	// Close releases the backup's history hold.
	Close()
}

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

// job is a backup in progress. It produces files from one snapshot, and implements Stream.
type job struct {
	saver *Saver
	kind  jobKind
	key   string // encrypts the files, unless it is empty
	began time.Time
	snap  *snapshot
	info  Info // Other goroutines read it under saver.mu; see update.

	// pager and encoder belong to the current file.
	pager   Pager
	encoder *archive.Encoder
}

func (j *job) update(fn func(*Info)) {
	j.saver.mu.Lock()
	defer j.saver.mu.Unlock()
	fn(&j.info)
}

func (j *job) ID() op.Timestamp { return j.snap.hold.At }

// startFile starts a file with its header and metadata entries.
func (j *job) startFile(ctx context.Context, since op.Timestamp) (err error) {
	o := &j.saver.o
	header := archive.Header{
		ID: j.ID(), Since: since, Cluster: o.Node.Identity().Cluster(), WallMilli: time.Now().UnixMilli(),
		ClusterVersion: o.Node.Router().Version().Get(), Versions: since > 0,
	}
	j.encoder, err = archive.NewEncoder(header, j.key)
	if err != nil {
		return err
	}
	if err := j.addMeta(ctx); err != nil {
		return err
	}
	j.pager = Pager{Read: j.snap.read, Since: since}
	j.update(func(i *Info) { i.ID, i.Since, i.Names, i.Bytes = header.ID, since, 0, 0 })
	return nil
}

func (j *job) addMeta(ctx context.Context) error {
	o := &j.saver.o
	if o.Meta == nil {
		return nil
	}
	entries, err := o.Meta(func(prefix string) (found []archive.MetaEntry, err error) {
		stored, err := o.Node.Meta().List(ctx, prefix)
		for _, e := range stored {
			found = append(found, archive.MetaEntry{Key: e.Key, Value: e.Value})
		}
		return found, err
	})
	if err != nil {
		return err
	}
	for _, e := range entries {
		j.encoder.Meta(e)
	}
	return nil
}

func (j *job) Next(ctx context.Context) ([]byte, error) {
	if j.pager.Done() {
		return nil, io.EOF
	}
	if err := j.pager.AddPage(ctx, j.encoder); err != nil {
		return nil, err
	}
	if j.pager.Done() {
		j.encoder.End()
	}
	part := j.encoder.Take()
	j.update(func(i *Info) { i.Names, i.Bytes = j.pager.names, i.Bytes+int64(len(part)) })
	return part, nil
}

// writeTo writes the current file to w, which is in dir. It fails if that would use up the reserve of
// the data directory's disk.
func (j *job) writeTo(ctx context.Context, w io.Writer, dir string) error {
	var a, b syscall.Stat_t
	sharesDisk := syscall.Stat(dir, &a) == nil && syscall.Stat(j.saver.o.DataDir, &b) == nil && a.Dev == b.Dev
	for !j.pager.Done() && ctx.Err() == nil {
		if sharesDisk && j.saver.o.Node.GC().Disk().StoreLow() {
			return errors.New("the disk of the data directory is nearly full; write the backup to another disk")
		}
		part, err := j.Next(ctx)
		if err == nil {
			_, err = w.Write(part)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func (j *job) Commit(ctx context.Context, path string) error {
	if !j.pager.Done() {
		return fmt.Errorf("%w: the backup is incomplete; send BACKUP READ until it returns nil", ErrFile)
	}
	j.update(func(i *Info) { i.Path, i.Running = path, false })
	j.saver.o.Logger.Info().Str("path", path).Uint64("id", uint64(j.ID())).Int64("names", j.info.Names).Int64("bytes", j.info.Bytes).
		Dur("took-ms", time.Since(j.began)).Msg("backup completed")
	return j.saver.addToCatalog(ctx, &j.info)
}

func (j *job) Close() {
	j.snap.release()
	j.saver.removeJob(j)
}
