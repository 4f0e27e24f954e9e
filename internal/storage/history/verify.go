package history

import (
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"

	"kahuna/internal/storage/badgerx"
)

// content is what the catalog says about the content of a file of either kind.
type content struct {
	name string
	// checksum covers the file up to bytesMax.
	checksum uint32
	bytesMax int64
}

// Verify reads each history file that the store lists when the iteration begins, and yields its size and whether it
// is missing or damaged. It skips a file that has been replaced since, and modifies nothing.
func Verify(store Store) iter.Seq2[int64, error] {
	return verify(store, func(s *Set) (all []content) {
		for _, f := range s.files {
			all = append(all, content{f.name(), f.checksum, math.MaxInt64})
		}
		return all
	})
}

// VerifyValues is Verify for the value files.
func VerifyValues(store Store) iter.Seq2[int64, error] {
	return verify(store, func(s *Set) (all []content) {
		for _, f := range s.values {
			all = append(all, content{f.name(), f.checksum, f.Bytes})
		}
		return all
	})
}

func verify(store Store, list func(*Set) []content) iter.Seq2[int64, error] {
	current := func() (dir string, files []content) {
		set, _ := store.Current()
		defer set.Release() // A long pass must not keep the space of removed files.
		return set.dir.path, list(set)
	}
	return func(yield func(int64, error) bool) {
		dir, files := current()
		for _, f := range files {
			size, err := f.verify(dir)
			if errors.Is(err, fs.ErrNotExist) {
				// A file leaves the set before it is removed.
				if _, now := current(); !slices.ContainsFunc(now, func(c content) bool { return c.name == f.name }) {
					continue
				}
				err = &badgerx.DamagedError{File: f.name, Reason: "the file is missing"}
			}
			if !yield(size, err) {
				return
			}
		}
	}
}

func (c *content) verify(dir string) (size int64, err error) {
	in, err := os.Open(filepath.Join(dir, c.name))
	if err != nil {
		return 0, err
	}
	defer in.Close()
	sum := crc32.New(castagnoli)
	size, err = io.Copy(sum, io.LimitReader(in, c.bytesMax))
	if err == nil && sum.Sum32() != c.checksum {
		err = &badgerx.DamagedError{File: c.name, Reason: "the content does not match the checksum in the catalog"}
	}
	return size, err
}
