package fsync

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestSpreader(t *testing.T) {
	for name, c := range map[string]struct {
		bytes  int64
		each   time.Duration
		err    error
		pieces int64
	}{
		"a small file":   {bytes: pieceBytes},
		"a cloud disk":   {bytes: 8 * pieceBytes, each: 25 * time.Millisecond, pieces: 7},
		"a slow disk":    {bytes: 8 * pieceBytes, each: time.Second, pieces: 1},
		"a failing disk": {bytes: 8 * pieceBytes, err: syscall.EIO, pieces: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, written := NewSpreader(nil, c.bytes), int64(0)
			s.write = func(off, n int64) error {
				if off != written {
					t.Errorf("%s: a piece begins at %d, want %d", name, off, written)
				}
				written += n
				time.Sleep(c.each)
				return c.err
			}
			if err := s.WriteBack(0, c.bytes); err != c.err || written != c.pieces*pieceBytes {
				t.Errorf("%s: got %v after %d bytes, want %d pieces", name, err, written, c.pieces)
			}
		})
	}
}

func TestLargeFileIsWrittenAndSynced(t *testing.T) {
	path, content := filepath.Join(t.TempDir(), "file"), bytes.Repeat([]byte("abc"), pieceBytes)
	if err := WriteFile(path, content); err != nil {
		t.Fatal(err)
	}
	if err := SyncSpread(path, 2*int64(len(content))); err != nil { // Badger may truncate a log during a checkpoint.
		t.Error(err)
	}
	if got, err := os.ReadFile(path); !bytes.Equal(got, content) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
}
