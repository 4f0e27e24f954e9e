package disk

import (
	"os"
	"path/filepath"
	"testing"
)

func TestParseWritten(t *testing.T) {
	if n, err := parseWritten("  11 12 13 14  21 22 23 24 0 31 32\n"); n != 23*512 || err != nil {
		t.Errorf("got %d bytes: %v", n, err)
	}
	for _, bad := range []string{"", "1 2 3 4 5 6", "1 2 3 4 5 6 x"} {
		if _, err := parseWritten(bad); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}

// A device counts once, however many of the directories it has.
func TestWrittenCountsAtTheDevice(t *testing.T) {
	if os.Getenv("TEST_FULL") == "" || os.Geteuid() != 0 {
		t.Skip("needs root and TEST_FULL=1")
	}
	const size = 8 << 20
	dir := t.TempDir()
	if err := mountImage(dir); err != nil {
		t.Skip(err)
	}
	defer run("umount", "--lazy", dir)
	written := func() int64 {
		n, err := Written(dir, filepath.Join(dir, "lost+found"))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := written()
	f, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if n := written() - before; n < size || n > size*3/2 {
		t.Errorf("the device got %d bytes for a file of %d", n, size)
	}
}
