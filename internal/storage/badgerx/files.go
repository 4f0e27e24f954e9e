package badgerx

import (
	"errors"
	"fmt"
	"github.com/dgraph-io/badger/v4/table"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

import badger "github.com/dgraph-io/badger/v4"

// MemFile is a memtable log in the directory.
type MemFile struct {
	Name string
	ID   uint64
	Size int64
}

// OtherFiles summarises Badger's files other than memtable logs.
type OtherFiles struct {
	Manifest   bool
	Tables     []string
	Disposable []string
}

// Unlisted returns the names of the tables whose ID is not in ids.
func (o OtherFiles) Unlisted(ids []uint64) (names []string) {
	ids = slices.Sorted(slices.Values(ids))
	for _, name := range o.Tables {
		if id, ok := table.ParseFileID(name); ok {
			if _, listed := slices.BinarySearch(ids, id); !listed {
				names = append(names, name)
			}
		}
	}
	return names
}

// ListFiles returns the memtable logs, oldest first, and the other files. Disposable files hold no
// data, but a crash may leave them in a state that Badger refuses to open. They are the value log
// and its statistics (all values are below the threshold), the key registry (encryption is off) and
// temporary files.
func ListFiles(dir string) (mems []MemFile, rest OtherFiles, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, rest, err
	}
	for _, e := range entries {
		switch name := e.Name(); {
		case name == badger.ManifestFilename:
			rest.Manifest = true
		case strings.HasSuffix(name, ".sst"):
			rest.Tables = append(rest.Tables, name)
		case strings.HasSuffix(name, ".vlog"), name == "DISCARD", name == badger.KeyRegistryFileName, strings.HasSuffix(name, ".tmp"):
			rest.Disposable = append(rest.Disposable, name)
		case strings.HasSuffix(name, ".mem"):
			m, err := statMem(e)
			if err != nil {
				return nil, rest, err
			}
			mems = append(mems, m)
		}
	}
	slices.SortFunc(mems, func(a, b MemFile) int { return int(int64(a.ID) - int64(b.ID)) })
	return mems, rest, nil
}

func statMem(e fs.DirEntry) (MemFile, error) {
	id, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), ".mem"), 10, 63)
	if err != nil {
		return MemFile{}, &DamagedError{File: e.Name(), Reason: "the file name is not a number"}
	}
	info, err := e.Info()
	if errors.Is(err, fs.ErrNotExist) {
		return MemFile{Name: e.Name(), ID: id}, nil // deleted concurrently; reported with size 0
	}
	if err != nil {
		return MemFile{}, err
	}
	return MemFile{Name: e.Name(), ID: id, Size: info.Size()}, nil
}

// MemName returns the file name of a memtable log (DB.mtFilePath).
func MemName(id uint64) string { return fmt.Sprintf("%05d.mem", id) }

// ManifestBytes returns the size of MANIFEST.
func ManifestBytes(dir string) (int64, error) {
	info, err := os.Stat(filepath.Join(dir, badger.ManifestFilename))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
