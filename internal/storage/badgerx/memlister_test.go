package badgerx

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestMemListerReadsTheDirectoryAfterAChange(t *testing.T) {
	dir, old, recent := t.TempDir(), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	var l MemLister
	for i, step := range []struct {
		id       uint64
		modified time.Time
		want     int
	}{{1, old, 1}, {2, old, 2}, {7, old, 2}, {9, recent, 4}} {
		if err := errors.Join(os.WriteFile(filepath.Join(dir, MemName(step.id)), nil, 0o600), os.Chtimes(dir, old, step.modified)); err != nil {
			t.Fatal(err)
		}
		if mems, err := l.List(dir); err != nil || len(mems) != step.want {
			t.Errorf("step %d lists %d logs, want %d; error %v", i, len(mems), step.want, err)
		}
	}
}
