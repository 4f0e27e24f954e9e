package storage

import (
	"os"
	"sync/atomic"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/storage/history"
)

const (
	// separatedBytesMin is the size of the smallest chunk that leaves Badger. Only the last chunk of a value can be smaller.
	separatedBytesMin = 1 << 10
	// A value file is full at 1/valueFileShare of all of them, so that a large store needs few mappings. It is freed only
	// as a whole, so a small store needs small files.
	valueFileShare    = 32
	valueFileBytesMax = 128 << 20
)

// valueFiles keeps large chunks out of Badger. A flush appends them to a value file, and gives Badger a history.Pointer for each.
// Readers get the chunk in its place, so nothing above the store sees a pointer.
//
// Badger's transaction with the pointers also records the file's new length in the catalog, and follows the sync of the
// file. After a crash, every pointer therefore leads to durable bytes. valueCollector frees the space of deleted chunks.
type valueFiles struct {
	*engine
	buffer *writeBuffer
	// flushed takes the chunks of flushes. It is guarded by buffer.writing.
	flushed *history.Appender
	// deletions counts the chunks that commits have deleted since the collector last looked. sizes bounds what that has freed.
	deletions atomic.Int64
	sizes     sizeHistogram
	// sample holds the places of the live chunks in the key space.
	sample keySample
	// nextSample replaces sample after the collector's scan, and is nil outside of one. It is guarded by buffer.writing.
	nextSample *keySample
}

func isChunk(key []byte) bool { return len(key) > 0 && Kind(key[0]) == KindChunk }

// isPointer reports whether a row of Badger stands for a chunk in a value file. Batch.Set refuses such a row.
func isPointer(key, value []byte) bool { return isChunk(key) && history.IsPointer(value) }

// resolve returns the value for which a row of a view's base stands.
func (e *engine) resolve(v view, key, stored []byte) ([]byte, error) {
	if !isPointer(key, stored) {
		return stored, nil
	}
	value, err := v.files.Read(stored)
	if err != nil {
		return nil, e.fatal.raise(err)
	}
	return value, nil
}

// getStored returns the value of a key in a view's base.
func (e *engine) getStored(v view, key []byte) (value []byte, ok bool, err error) {
	value, ok, err = e.getBase(v.base, key)
	if err != nil || !isPointer(key, value) {
		return value, ok, err
	}
	if err := e.begin(); err != nil {
		return nil, false, err
	}
	defer e.end()
	value, err = e.resolve(v, key, value)
	return value, err == nil, err
}

// flush replaces the large chunks among the writes of a flush by pointers, and adds the record of their file. The caller
// holds buffer.writing until the result is in Badger. The record is smaller than what one pointer saves.
func (f *valueFiles) flush(writes run) (run, error) {
	if f.buffer.history.format.Load() < valueFormat {
		return writes, nil
	}
	var large []*runEntry
	var values [][]byte
	var bytes int64
	for i, w := range writes {
		if isChunk(w.key) && len(w.value) >= separatedBytesMin {
			large, values = append(large, &writes[i]), append(values, w.value)
			bytes += int64(len(w.value))
			f.count(&f.sample, w.key, int64(len(w.value)))
			if f.nextSample != nil {
				f.nextSample.add(w.key, int64(len(w.value)), f.stride())
			}
		}
	}
	if len(large) == 0 {
		return writes, nil
	}
	var pointers []history.Pointer
	var record run
	err := f.space.writeFile("value file", bytes, func() (err error) {
		pointers, record, err = f.append(f.flushed, values)
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, w := range large {
		w.write = &write{key: w.key, value: pointers[i]} // Readers still use the buffer's write.
	}
	return append(writes, record...), nil
}

// pace spreads the pieces of a flush over time, which leaves the disk and the cores to the writes that clients wait for. It stops
// once a quarter of the buffer has filled again, so that the flush ends before commits would block.
func (f *valueFiles) pace(file *os.File, pieceBytes int64) error {
	f.buffer.mu.RLock()
	hasTime := f.buffer.active.bytes < f.limits.batchBytes/4
	f.buffer.mu.RUnlock()
	if !hasTime {
		return nil
	}
	defer f.pause(pacedTime(pieceBytes))
	return fsync.WriteBack(file)
}

// append durably adds values to a file, and returns their pointers and the file's record. Readers get the file at once,
// because any goroutine may renew the base as soon as Badger has the pointers.
func (f *valueFiles) append(to *history.Appender, values [][]byte) (pointers []history.Pointer, record run, err error) {
	pointers, change, err := to.Append(values, f.fileBytes())
	if err != nil {
		return nil, nil, err
	}
	f.buffer.mu.Lock()
	defer f.buffer.mu.Unlock()
	f.buffer.changeFiles(change)
	return pointers, catalogRun(change), nil
}

// count adds a live chunk to a sample, and to sizes.
func (f *valueFiles) count(s *keySample, key []byte, bytes int64) {
	s.add(key, bytes, f.stride())
	f.sizes.add(bytes)
}

// stride returns the initial stride of a sample.
func (f *valueFiles) stride() int64 { return f.fileBytesMin() / 8 }

// bytes returns the total size of the value files.
func (f *valueFiles) bytes() int64 {
	files, _ := f.buffer.history.Current()
	defer files.Release()
	return files.ValueBytes()
}

// fileBytes returns the size at which a value file is full.
func (f *valueFiles) fileBytes() int64 {
	return min(max(f.bytes()/valueFileShare, f.fileBytesMin()), valueFileBytesMax)
}

func (f *valueFiles) fileBytesMin() int64 { return f.space.memtableBytes / 4 }

// spans returns the spans of the value files. The bytes that the sample does not cover count for all slots alike. These are
// the deleted chunks, and after Open all chunks until the collector has scanned their pointers.
func (f *valueFiles) spans() []Span {
	spans, rest := f.sample.spans(), f.bytes()
	for i := range spans {
		rest -= spans[i].Bytes
	}
	if rest <= 0 {
		return spans
	}
	return append(spans, Span{First: chunkPrefix, Last: chunkPrefix, Bytes: rest})
}

var chunkPrefix = []byte{byte(KindChunk)}
