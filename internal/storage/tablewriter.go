package storage

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/dgraph-io/ristretto/v2/z"

	"kahuna/internal/base/directio"
)

// tableWriter makes tables of keys that come in order. Some are written to the disk while the next is built. They are no part of the store yet:
// Badger removes such files when it is opened.
type tableWriter struct {
	s       *Store
	options table.Options
	builder *table.Builder // nil: no table is begun

	buffers chan []byte // who writes has taken one
	writing sync.WaitGroup

	mu     sync.Mutex
	tables []*table.Table
	err    error // the first
}

// tablesAtOnce are written at a time, so that the disk has work while one is copied, synced or opened.
const tablesAtOnce = 3

func (s *Store) newTableWriter() *tableWriter {
	w := &tableWriter{s: s, options: tableOptions(s.db), buffers: make(chan []byte, tablesAtOnce)}
	for range tablesAtOnce {
		w.buffers <- nil
	}
	w.options.AllocPool = z.NewAllocatorPool(tablesAtOnce) // Badger's ends with the store, which may be first
	return w
}

// add copies a key, which ends with its version, and a value.
func (w *tableWriter) add(key []byte, value y.ValueStruct) {
	if w.builder == nil {
		w.builder = table.NewTableBuilder(w.options)
	}
	w.builder.Add(key, value, 0)
}

// full tells whether the table that is begun should end.
func (w *tableWriter) full() bool { return w.builder != nil && w.builder.ReachedCapacity() }

// cut ends the table that is begun, if one is. An error is that of an earlier one.
func (w *tableWriter) cut() error {
	if b := w.builder; b != nil {
		w.builder = nil
		buf := <-w.buffers
		w.writing.Go(func() {
			content := serialize(b, buf)
			w.note(w.write(content))
			w.buffers <- content
		})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// serialize ends a builder and gives its table, in buf if it fits.
func serialize(b *table.Builder, buf []byte) []byte {
	defer b.Close()
	content := b.Done()
	if cap(buf) < content.Size {
		buf = directio.Buffer(content.Size + content.Size/8)
	}
	return buf[:content.Copy(buf[:content.Size])]
}

func (w *tableWriter) note(t *table.Table, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err = cmp.Or(w.err, err); err == nil {
		w.tables = append(w.tables, t)
	}
}

func (w *tableWriter) write(content []byte) (*table.Table, error) {
	if err := w.s.admit(w.s.writes); err != nil {
		return nil, err
	}
	defer w.s.writes.end()
	path := table.NewFilename(newTableID(w.s.db), w.s.dir)
	if err := directio.WriteFile(path, content); err != nil {
		return nil, err
	}
	t, err := w.open(path)
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return t, nil
}

func (w *tableWriter) open(path string) (t *table.Table, err error) {
	defer w.s.recoverPanic(nil, &err)
	file, err := z.OpenMmapFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	// Opening looks at the end of the file, and the kernel would read megabytes around that from the disk.
	_ = z.Madvise(file.Data, false)
	if t, err = table.OpenTable(file, w.options); err == nil {
		_ = z.Madvise(file.Data, true)
	}
	return t, err
}

// finish waits until all that was added is in tables, and gives them in order. They are valid until release.
func (w *tableWriter) finish() ([]*table.Table, error) {
	_ = w.cut() // its error is kept
	w.writing.Wait()
	slices.SortFunc(w.tables, func(a, b *table.Table) int { return y.CompareKeys(a.Smallest(), b.Smallest()) })
	return w.tables, w.err
}

// release lets go of the tables. Those that Badger has not taken are removed.
func (w *tableWriter) release() {
	w.writing.Wait()
	for _, t := range w.tables {
		_ = t.DecrRef() // what is left goes when the store is opened next
	}
	w.tables = nil
}

func (w *tableWriter) close() {
	w.release()
	if w.builder != nil {
		w.builder.Close()
	}
	w.options.AllocPool.Release()
}
