package history

import (
	"errors"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/fs/fsync"
)

// Dir creates, maps and removes the history files in a directory. It is safe for concurrent use.
type Dir struct {
	path   string
	lastID atomic.Uint64

	mu     sync.Mutex
	mapped map[*file]struct{}
}

// Open maps the files that a durable catalog lists and removes all others, which a crash has left. It
// verifies the index of each file, but not its blocks. The caller must release the set and close the Dir.
func Open(path string, c *Catalog) (*Dir, *Set, error) {
	d := &Dir{path: path, mapped: map[*file]struct{}{}}
	files, err := d.openAll(c)
	if err != nil {
		d.Close()
		return nil, nil, err
	}
	return d, newSet(d, files), nil
}

func (d *Dir) openAll(c *Catalog) (files []*file, err error) {
	listed := map[string]bool{}
	var lastID uint64
	for _, info := range c.files {
		f, err := d.open(info)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		listed[info.name()] = true
		lastID = max(lastID, info.id)
	}
	for _, in := range c.Floors {
		lastID = max(lastID, in.cleared) // The ID of a new run must be above all that are cleared.
	}
	d.lastID.Store(lastID)
	present, err := listFiles(d.path)
	for _, info := range present {
		if !listed[info.name()] {
			err = errors.Join(err, d.remove(&info))
		}
	}
	return files, err
}

func (d *Dir) open(info fileInfo) (*file, error) {
	f, err := openFile(d.path, info)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mapped[f] = struct{}{}
	return f, nil
}

// Flush durably writes rows as a new run. There must be at least one, they must be in key order, and
// size is about their total. Calls must not overlap.
func (d *Dir) Flush(rows iter.Seq2[[]byte, []byte], size int64) (Change, error) {
	id := d.lastID.Add(1)
	b := newBuilder(id, 0, size/2) // It takes all rows, even if it is full.
	for key, value := range rows {
		b.add(key, value)
	}
	content := b.finish()
	f, err := d.create(id, b.info, content)
	if err != nil {
		return Change{}, err
	}
	return Change{added: []*file{f}}, nil
}

// create writes a file. Unlike table.CreateTable it does not write through a mapping, so a full
// disk is an error and not a signal.
func (d *Dir) create(id uint64, info fileInfo, content []byte) (*file, error) {
	info.id = id
	if err := fsync.WriteFile(filepath.Join(d.path, info.name()), content); err != nil {
		return nil, err
	}
	return d.open(info)
}

func (d *Dir) remove(f *fileInfo) error { return os.Remove(filepath.Join(d.path, f.name())) }

func (d *Dir) unmap(f *file) {
	d.mu.Lock()
	_, mapped := d.mapped[f]
	delete(d.mapped, f)
	d.mu.Unlock()
	if mapped {
		f.checker.Unmap()
	}
}

// Close unmaps all files, even those of sets that are not released. Nothing may read them afterwards.
func (d *Dir) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for f := range d.mapped {
		f.checker.Unmap()
	}
	clear(d.mapped)
}
