package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/base/fs/privatetmp"
)

// WriteFile creates a new file from what write writes. The file gets its name only when it is
// complete and durable. writer identifies the caller among all that write to the directory; each
// may write one file at a time. An error from write is returned as it is.
func WriteFile(path, writer string, write func(io.Writer) error) error {
	exists := fmt.Errorf("%s already exists; choose another path", path)
	if _, err := os.Lstat(path); err == nil {
		return exists
	}
	if err := privatetmp.Check(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := createPending(path, writer)
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		return fmt.Errorf("cannot create %s: %w", path, failed.Err) // The temporary name is of no use.
	} else if err != nil {
		return err
	}
	defer f.discard()
	if err := write(f.File); err != nil {
		return err
	}
	if err = f.publish(); errors.Is(err, os.ErrExist) {
		return exists
	}
	return err
}

// directory is a Target in the local file system.
type directory struct {
	path    string
	writer  string
	writing sync.Mutex // It is held by the Put that uses writer.
}

func (d *directory) String() string { return d.path }

// Put creates the directory but not its parents, whose absence suggests a missing mount.
func (d *directory) Put(_ context.Context, name string, _ int64, write func(io.Writer) error) error {
	switch err := os.Mkdir(d.path, 0o700); {
	case err == nil:
		if err := fsync.Sync(filepath.Dir(d.path)); err != nil {
			return err
		}
	case !errors.Is(err, os.ErrExist):
		return err
	}
	writer := d.writer + "-concurrent"
	if d.writing.TryLock() {
		defer d.writing.Unlock()
		writer = d.writer
	}
	return WriteFile(filepath.Join(d.path, name), writer, write)
}

func (d *directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(d.path, name))
}

func (d *directory) List(context.Context) (all []Object, err error) {
	entries, err := os.ReadDir(d.path)
	for _, e := range entries {
		info, err := e.Info()
		switch {
		case errors.Is(err, os.ErrNotExist): // The file was pruned meanwhile.
		case err != nil: // Without the file, a restore would end at an older backup.
			return nil, err
		case !e.IsDir():
			all = append(all, Object{e.Name(), info.Size()})
		}
	}
	return all, err
}

func (d *directory) Delete(_ context.Context, name string) error {
	if err := os.Remove(filepath.Join(d.path, name)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (d *directory) DiscardUploads(ctx context.Context, selected func(name string) bool) error {
	all, err := d.List(ctx)
	for _, o := range all {
		if rest, ok := strings.CutSuffix(o.Name, ".part"); ok && selected(strings.TrimSuffix(rest, filepath.Ext(rest))) {
			err = errors.Join(err, d.Delete(ctx, o.Name))
		}
	}
	return err
}
