package history

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/fs/fsync"
)

// Dir creates, opens and removes the history files and value files in a directory. It is safe for concurrent use.
type Dir struct {
	// Packs reports whether a row may be written in a pack. It may be nil, and must be set before the first write.
	Packs func(key, value []byte) bool
	// Sync syncs a value file. Tests replace it before the first write.
	Sync func(*os.File) error

	path   string
	lastID atomic.Uint64

	mu    sync.Mutex
	inUse map[resource]struct{}
}

// resource is the mapping of a file of either kind.
type resource interface{ close() }

// Open opens the files that a durable catalog lists and removes all others, which a crash has left. It verifies the index of each
// history file and the length of each value file, but not their content. The caller must release the set and close the Dir.
func Open(path string, c *Catalog) (*Dir, *Set, error) {
	d := &Dir{Sync: (*os.File).Sync, path: path, inUse: map[resource]struct{}{}}
	files, err := d.openAll(c)
	if err != nil {
		d.Close()
		return nil, nil, err
	}
	return d, newSet(d, files, c.values), nil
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
	for i := range c.values {
		f := &c.values[i]
		if err := d.openValues(f); err != nil {
			return nil, err
		}
		listed[f.name()] = true
		lastID = max(lastID, f.ID)
	}
	for _, in := range c.Floors {
		lastID = max(lastID, in.cleared) // The ID of a new run must be above all that are cleared.
	}
	d.lastID.Store(lastID)
	present, err := listFiles(d.path)
	for _, name := range present {
		if !listed[name] {
			err = errors.Join(err, d.remove(name))
		}
	}
	return files, err
}

// listFiles returns the names of the history files and value files in a directory.
func listFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		var info fileInfo
		_, _ = fmt.Sscanf(e.Name(), "%d-%x", &info.id, &info.checksum) // The name of a value file has only the ID.
		if values := (ValueFile{ID: info.id}); e.Name() == info.name() || e.Name() == values.name() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func (d *Dir) open(info fileInfo) (*file, error) {
	f, err := openFile(d.path, info)
	if err != nil {
		return nil, err
	}
	d.register(f)
	return f, nil
}

// Flush durably writes rows as a new run. There must be at least one, they must be in key order, and
// size is about their total. Calls must not overlap.
func (d *Dir) Flush(rows iter.Seq2[[]byte, []byte], size int64) (Change, error) {
	id := d.lastID.Add(1)
	b := d.newBuilder(id, 0, size/2) // It takes all rows, even if it is full.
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

func (d *Dir) remove(name string) error { return os.Remove(filepath.Join(d.path, name)) }

func (d *Dir) register(r resource) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inUse[r] = struct{}{}
}

// release closes a resource, unless Close has done so.
func (d *Dir) release(r resource) {
	d.mu.Lock()
	_, open := d.inUse[r]
	delete(d.inUse, r)
	d.mu.Unlock()
	if open {
		r.close()
	}
}

// Close unmaps all files, even those of sets that are not released. Nothing may read them afterwards.
func (d *Dir) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for r := range d.inUse {
		r.close()
	}
	clear(d.inUse)
}
