package directio

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFile(t *testing.T) {
	buf := Buffer(3*blockBytes + 1)
	rand.Read(buf)
	for _, content := range [][]byte{buf[:0], buf[:1], buf[:blockBytes], buf[:3*blockBytes+1], buf[1:] /* refused for its address */} {
		path := filepath.Join(t.TempDir(), "file")
		if err := WriteFile(path, content); err != nil {
			t.Fatal(err)
		}
		if err := WriteFile(path, nil); !errors.Is(err, fs.ErrExist) {
			t.Errorf("a second time: %v", err)
		}
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%d bytes became %d others, %v", len(content), len(got), err)
		}
	}
}
