package history

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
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
	// entries is the number of keys in the table. It is below rows if the file has packs.
	rows, entries uint64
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

func (f *file) close() { f.checker.Unmap() }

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
	entries, err := f.checker.VerifyIndex()
	if err != nil {
		return err
	}
	if entries != f.entries {
		return f.damaged(fmt.Sprintf("the file has %d entries, but the catalog lists %d", entries, f.entries))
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
	for n, split := range splits {
		err = c.seek([]byte(split))
		if rows := len(c.pack.rows); err == nil && rows > 0 { // The seek ends at the oldest row of a pack.
			c.selectRow(n * rows / len(splits))
		}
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

// endsBefore reports whether all rows of the file are below a key.
func (f *file) endsBefore(key []byte) bool { return bytes.Compare(f.table.Biggest(), key) < 0 }

// startsAfter reports whether all entries of the file are above a key. The first rows of a pack may still be below it.
func (f *file) startsAfter(key []byte) bool { return bytes.Compare(f.table.Smallest(), key) > 0 }
