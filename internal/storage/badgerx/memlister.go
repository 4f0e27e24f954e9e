package badgerx

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"time"
)

// MemLister lists the memtable logs of one directory for frequent polls. It reads the directory, which grows with
// the store, only if that has changed. It is safe for concurrent use.
type MemLister struct{ last atomic.Pointer[memListing] }

type memListing struct {
	modified time.Time
	mems     []MemFile
}

// List returns the logs as ListFiles does. The caller must not modify the result.
func (l *MemLister) List(dir string) ([]MemFile, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	if last := l.last.Load(); last != nil && last.modified.Equal(info.ModTime()) && last.matches(dir) {
		return last.mems, nil
	}
	mems, _, err := ListFiles(dir)
	if err == nil && len(mems) > 0 {
		l.last.Store(&memListing{info.ModTime(), mems})
	}
	return mems, err
}

// matches reports whether the listed logs are unchanged and have no successor. Two changes of a directory can have
// the same modification time.
func (l *memListing) matches(dir string) bool {
	for _, m := range l.mems {
		if info, err := os.Stat(filepath.Join(dir, m.Name)); err != nil || info.Size() != m.Size {
			return false
		}
	}
	_, err := os.Stat(filepath.Join(dir, MemName(l.mems[len(l.mems)-1].ID+1)))
	return os.IsNotExist(err)
}
