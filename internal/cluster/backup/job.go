package backup

import (
	"context"
	"fmt"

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

type stream struct {
	saver  *Saver
	snap   *snapshot
	export *export
}

// Open starts a backup for a client: a full one if since is 0, and otherwise an incremental one.
// client describes the client in List. The caller must close the stream.
func (s *Saver) Open(ctx context.Context, client string, since op.Timestamp) (Stream, error) {
	j, snap, err := s.begin(ctx, toClient, client, since)
	if err != nil {
		return nil, err
	}
	e, err := s.newExport(ctx, j, snap, since)
	if err != nil {
		s.end(ctx, j, snap)
		return nil, err
	}
	return &stream{s, snap, e}, nil
}

func (s *stream) ID() op.Timestamp { return s.snap.hold.At }

func (s *stream) Next(ctx context.Context) ([]byte, error) { return s.export.next(ctx) }

func (s *stream) Commit(ctx context.Context, path string) error {
	if !s.export.pager.Done() {
		return fmt.Errorf("%w: the backup is incomplete; send BACKUP READ until it returns nil", ErrFile)
	}
	s.export.job.update(func(i *Info) { i.Path = path })
	_, err := s.saver.complete(ctx, s.export.job)
	return err
}

func (s *stream) Close() { s.saver.end(context.Background(), s.export.job, s.snap) }
