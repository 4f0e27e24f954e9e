package history

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync/atomic"

	"kahuna/internal/op"
)

// Set is the history files and value files at one moment. It is immutable and safe for concurrent use. Its
// files stay readable until it is released.
type Set struct {
	dir   *Dir
	files []*file // by run, then by key
	runs  []*run  // oldest first
	bytes int64
	// values is sorted by ID.
	values     []ValueFile
	valueBytes int64
	refs       atomic.Int64
}

// run is a sequence of files with ascending, disjoint key ranges.
type run struct {
	id, level uint64
	files     []*file
	bytes     int64
	// oldest and newest bound the timestamps at which the rows were replaced.
	oldest, newest op.Timestamp
}

func newRun(files []*file) *run {
	r := &run{id: files[0].runID, level: files[0].level, files: files, oldest: op.MaxTimestamp}
	for _, f := range files {
		r.bytes += f.bytes()
		r.oldest, r.newest = min(r.oldest, f.oldest), max(r.newest, f.newest)
	}
	return r
}

// find returns the index of the first file that does not end before a key.
func (r *run) find(key []byte) int {
	return sort.Search(len(r.files), func(i int) bool { return !r.files[i].endsBefore(key) })
}

// mayHold reports whether the run may have rows of a name. hash is the name's y.Hash.
func (r *run) mayHold(name []byte, hash uint32) (bool, error) {
	// If any file has the name, the first that does not end before it has it.
	i := r.find(name)
	if i == len(r.files) {
		return false, nil
	}
	return r.files[i].checker.MayHold(hash)
}

// newSet returns a set with one reference. It takes ownership of the slices.
func newSet(d *Dir, files []*file, values []ValueFile) *Set {
	slices.SortFunc(files, func(a, b *file) int {
		return cmp.Or(cmp.Compare(a.runID, b.runID), bytes.Compare(a.table.Smallest(), b.table.Smallest()))
	})
	s := &Set{dir: d, files: files, values: values}
	s.refs.Store(1)
	for _, f := range values {
		f.mapped.sets.Add(1)
		s.valueBytes += f.Bytes
	}
	first := 0
	for i, f := range files {
		f.sets.Add(1)
		s.bytes += f.bytes()
		if i+1 == len(files) || files[i+1].runID != f.runID {
			s.runs = append(s.runs, newRun(files[first:i+1]))
			first = i + 1
		}
	}
	return s
}

// Apply returns the set after a change. The caller must release it.
func (s *Set) Apply(c Change) *Set {
	files := slices.DeleteFunc(slices.Concat(s.files, c.added), func(f *file) bool { return slices.Contains(c.removed, f) })
	values := slices.Clone(s.values)
	for _, f := range c.extended {
		if i, listed := findValueFile(values, f.ID); listed {
			values[i] = f
		} else {
			values = slices.Insert(values, i, f)
		}
	}
	for _, f := range c.freed {
		i, _ := findValueFile(values, f.ID)
		values = slices.Delete(values, i, i+1)
	}
	return newSet(s.dir, files, values)
}

// Acquire adds a reference to a set that has one.
func (s *Set) Acquire() { s.refs.Add(1) }

// Release drops a reference.
func (s *Set) Release() {
	if s.refs.Add(-1) > 0 {
		return
	}
	for _, f := range s.files {
		if f.sets.Add(-1) == 0 {
			s.dir.release(f)
		}
	}
	for _, f := range s.values {
		if f.mapped.sets.Add(-1) == 0 {
			s.dir.release(f.mapped)
		}
	}
}

// Bytes returns the total size of the history files.
func (s *Set) Bytes() int64 { return s.bytes }

// ValueBytes returns the total size of the value files.
func (s *Set) ValueBytes() int64 { return s.valueBytes }

// ValueFiles returns the value files. The caller must not modify the result.
func (s *Set) ValueFiles() []ValueFile { return s.values }

// Files returns the number of history files.
func (s *Set) Files() int { return len(s.files) }

// Extents calls fn with the inclusive key range and the size of each history file.
func (s *Set) Extents(fn func(first, last []byte, bytes int64)) {
	for _, f := range s.files {
		fn(f.table.Smallest(), f.table.Biggest(), f.bytes())
	}
}

// Measure estimates the visible rows without reading the files. It calls fn with shares of their
// size, and the timestamp at which each share was replaced.
func (s *Set) Measure(floors Floors, fn func(replaced op.Timestamp, bytes int64)) {
	for _, f := range s.files {
		for _, row := range f.samples {
			if !floors.hidesIn(f.runID, row.key, row.replaced) {
				fn(row.replaced, f.sampleBytes())
			}
		}
	}
}
