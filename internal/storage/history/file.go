package history

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"golang.org/x/sys/unix"

	"kahuna/internal/op"
	"kahuna/internal/storage/badgerx"
)

const (
	// Suffix ends the name of every history file.
	Suffix = ".hist"
	// nameFormat holds a file's ID and the CRC-32C of its content.
	nameFormat = "%08d-%08x" + Suffix

	blockBytes = 4 << 10
	// samplesPerFile is about how many rows stand for a file in estimates.
	samplesPerFile = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// fileInfo is what the catalog says about a file.
type fileInfo struct {
	id       uint64
	checksum uint32
	// runID is the ID of the newest flushed file whose rows the run holds.
	runID uint64
	// level counts the merges that the run's rows have passed.
	level uint64
	rows  uint64
	// oldest and newest bound the timestamps at which the rows were replaced.
	oldest, newest op.Timestamp
}

func (f *fileInfo) name() string { return fmt.Sprintf(nameFormat, f.id, f.checksum) }

func (f *fileInfo) damaged(reason string) error {
	return &badgerx.DamagedError{File: f.name(), Reason: reason}
}

// file is a mapped file. It needs no file descriptor.
type file struct {
	fileInfo
	// table reads the mapping of checker.
	table   *table.Table
	checker *badgerx.TableChecker
	// samples are rows at equal distances.
	samples []sample
	// sets counts the sets that contain the file.
	sets atomic.Int32
}

type sample struct {
	key      []byte
	replaced op.Timestamp
}

func (f *file) bytes() int64 { return int64(len(f.checker.Data())) }

// sampleBytes returns the part of the file for which one sample stands.
func (f *file) sampleBytes() int64 { return f.bytes() / int64(len(f.samples)) }

// openFile maps a file and verifies its index. It reads only a few blocks.
func openFile(dir string, info fileInfo) (*file, error) {
	checker, err := badgerx.MapTable(filepath.Join(dir, info.name()))
	if err != nil {
		return nil, err
	}
	f := &file{fileInfo: info, checker: checker}
	if err := f.readIndex(); err != nil {
		checker.Unmap()
		return nil, err
	}
	return f, nil
}

// readIndex opens the table and takes the samples.
func (f *file) readIndex() (err error) {
	defer badgerx.Recover(f.name(), &err)
	rows, err := f.checker.VerifyIndex()
	if err != nil {
		return err
	}
	if rows != f.rows {
		return f.damaged(fmt.Sprintf("the file has %d rows, but the catalog lists %d", rows, f.rows))
	}
	// Read-ahead around each sample would read a large part of the file. The advice affects only speed.
	_ = unix.Madvise(f.checker.Data(), unix.MADV_RANDOM)
	defer func() { _ = unix.Madvise(f.checker.Data(), unix.MADV_NORMAL) }()
	f.table, err = table.OpenInMemoryTable(f.checker.Data(), f.id, &table.Options{ChkMode: options.OnBlockRead})
	if err != nil {
		return f.damaged(err.Error())
	}
	c := cursor{run: newRun([]*file{f})}
	defer c.close()
	splits := f.table.KeySplits(samplesPerFile, nil)
	// The first rows of a few blocks would be too few samples.
	perSplit := (samplesPerFile + len(splits) - 1) / len(splits)
	stride := max(int(f.rows)/samplesPerFile, 1)
	for _, split := range splits {
		err = c.seek([]byte(split))
		for i := 0; err == nil && c.key != nil && i <= (perSplit-1)*stride; i++ {
			if i%stride == 0 {
				f.samples = append(f.samples, sample{bytes.Clone(c.key), Replaced(c.value)})
			}
			err = c.advance()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Verify reads each file that the store lists when the iteration begins, and yields its size and whether it
// is missing or damaged. It skips a file that a compaction has replaced since, and modifies nothing.
func Verify(store Store) iter.Seq2[int64, error] {
	return func(yield func(int64, error) bool) {
		dir, files := currentFiles(store)
		for _, f := range files {
			size, err := verifyFile(dir, f.fileInfo)
			if errors.Is(err, fs.ErrNotExist) {
				// A file leaves the set before it is removed.
				if _, now := currentFiles(store); !slices.Contains(now, f) {
					continue
				}
				err = f.damaged("the file is missing")
			}
			if !yield(size, err) {
				return
			}
		}
	}
}

// currentFiles returns the store's files without keeping them mapped.
func currentFiles(store Store) (dir string, files []*file) {
	set, _ := store.Current()
	defer set.Release()
	return set.dir.path, set.files
}

func verifyFile(dir string, info fileInfo) (size int64, err error) {
	in, err := os.Open(filepath.Join(dir, info.name()))
	if err != nil {
		return 0, err
	}
	defer in.Close()
	sum := crc32.New(castagnoli)
	size, err = io.Copy(sum, in)
	if err == nil && sum.Sum32() != info.checksum {
		err = info.damaged("the content does not match the checksum in the file's name")
	}
	return size, err
}

// listFiles returns the IDs and checksums of the history files in a directory.
func listFiles(dir string) (all []fileInfo, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		var info fileInfo
		if _, err := fmt.Sscanf(e.Name(), "%d-%x", &info.id, &info.checksum); err == nil && info.name() == e.Name() {
			all = append(all, info)
		}
	}
	return all, err
}

// builder builds the content of one file in memory.
type builder struct {
	info  fileInfo
	table *table.Builder
}

// newBuilder starts a file, and allocates twice the size at which it is full. The caller must call
// finish or discard.
func newBuilder(runID, level uint64, size int64) *builder {
	o := table.Options{TableSize: uint64(size), BlockSize: blockBytes, BloomFalsePositive: 0.01}
	return &builder{info: fileInfo{runID: runID, level: level, oldest: op.MaxTimestamp}, table: table.NewTableBuilder(o)}
}

// add adds a row whose key is above all earlier ones.
func (b *builder) add(key, value []byte) {
	b.table.Add(key, y.ValueStruct{Value: value}, 0)
	replaced := Replaced(value)
	b.info.oldest, b.info.newest = min(b.info.oldest, replaced), max(b.info.newest, replaced)
	b.info.rows++
}

func (b *builder) full() bool { return b.info.rows > 0 && b.table.ReachedCapacity() }

func (b *builder) discard() { b.table.Close() }

// finish returns the content of the file, which must have a row.
func (b *builder) finish() []byte {
	defer b.discard()
	content := b.table.Finish()
	b.info.checksum = crc32.Checksum(content, castagnoli)
	return content
}

// endsBefore reports whether all rows of the file are below a key.
func (f *file) endsBefore(key []byte) bool { return bytes.Compare(f.table.Biggest(), key) < 0 }

// startsAfter reports whether all rows of the file are above a key.
func (f *file) startsAfter(key []byte) bool { return bytes.Compare(f.table.Smallest(), key) > 0 }
