// Package reread reads the files that a running node reads repeatedly: its settings, secrets and
// certificates. They can be pipes, which yield their content only once, or lie on a mount that hangs.
//
// The package remembers the last content of each path for the whole process, because reading a pipe
// empties it for the whole process.
package reread

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/async/lastknown"
)

// reading is the result of reading a file.
type reading struct {
	data []byte
	err  error
	done bool // false before the first reading
	pipe bool // data has come from something other than a regular file
}

// files has a *lastknown.Value[reading] for each path.
var files sync.Map

// File is like os.ReadFile, but returns its previous result for a pipe and for a file that takes longer
// than lastknown.Patience to read. Only the first call for a path can block for longer. The caller must not
// modify the content.
func File(path string) ([]byte, error) {
	file, _ := files.LoadOrStore(path, new(lastknown.Value[reading]))
	r, _ := file.(*lastknown.Value[reading]).Get(context.Background(), func(previous reading) reading { return read(path, previous) })
	return r.data, r.err
}

func read(path string, previous reading) reading {
	info, err := os.Stat(path)
	pipe := err == nil && !info.Mode().IsRegular() && !info.IsDir()
	if pipe && previous.done || err != nil && previous.pipe { // A named pipe may be deleted after its use.
		return previous
	}
	data, err := os.ReadFile(path)
	return reading{data: data, err: err, done: true, pipe: pipe}
}

// Hanging returns the sorted paths whose current reading has taken longer than limit.
func Hanging(limit time.Duration) (paths []string) {
	for path, file := range files.Range {
		if file.(*lastknown.Value[reading]).Running() > limit {
			paths = append(paths, path.(string))
		}
	}
	slices.Sort(paths)
	return paths
}
