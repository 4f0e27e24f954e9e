// Package target stores backup files in a directory or in S3-compatible object storage, and finds
// the chains among them by their names.
package target

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"path/filepath"
	"strings"
)

// Target is a flat collection of files.
type Target interface {
	// String returns the directory or URL, which has no credentials.
	String() string
	// Put creates a file from what write writes. The file is durable when Put returns, and is never
	// visible incomplete. An error from write is returned as it is. If the file gets far larger than
	// expectedBytes, Put may call write again, which must then start from the beginning.
	Put(ctx context.Context, name string, expectedBytes int64, write func(io.Writer) error) error
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the files in any order.
	List(ctx context.Context) ([]Object, error)
	Delete(ctx context.Context, name string) error
	// DiscardUploads removes what interrupted calls of Put have left under the selected names.
	DiscardUploads(ctx context.Context, selected func(name string) bool) error
}

// Object is a file in a Target.
type Object struct {
	Name  string
	Bytes int64
}

// IsURL reports whether a location is a URL and not a path.
func IsURL(location string) bool {
	scheme, _, found := strings.Cut(location, "://")
	return found && !strings.Contains(scheme, "/")
}

// New returns the target at a location, which is a directory or s3://BUCKET/PREFIX. It does not
// access it. writer identifies the caller among all that write to a shared directory.
func New(location, writer string, s3 S3Options) (Target, error) {
	if !IsURL(location) {
		path, err := filepath.Abs(location)
		return &directory{path: path, writer: writer}, err
	}
	b, err := newBucket(location, s3, nil)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Check verifies that a target can be written, read and listed. It returns a failure to delete only
// if mustDelete is set, because a target from which nothing is pruned may forbid deletions.
func Check(ctx context.Context, t Target, mustDelete bool) error {
	if b, isBucket := t.(*bucket); isBucket { // A check reports the present state.
		once := *b
		once.retryFor = 0
		t = &once
	}
	name := ".kahuna-check-" + rand.Text()
	err := t.Put(ctx, name, 0, func(w io.Writer) error {
		_, err := io.WriteString(w, "This file tests the backup target and can be deleted.\n")
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", t, err)
	}
	in, unreadable := t.Open(ctx, name)
	if unreadable == nil {
		in.Close()
	}
	if err := t.Delete(ctx, name); err != nil && mustDelete {
		return fmt.Errorf("cannot delete from %s: %w", t, err)
	}
	if unreadable != nil {
		return fmt.Errorf("cannot read from %s: %w", t, unreadable)
	}
	if _, err := t.List(ctx); err != nil {
		return fmt.Errorf("cannot list %s: %w", t, err)
	}
	return nil
}

// Path returns the path or URL of a file in a target.
func Path(t Target, name string) string { return strings.TrimSuffix(t.String(), "/") + "/" + name }
