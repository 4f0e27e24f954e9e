package framework

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

// Every cut loses the unsynced data, even while other files are synced, and keeps the synced data.
func TestCut(t *testing.T) {
	longtest.SkipUnlessFull(t)
	dir := t.TempDir()
	if err := Share(dir); err != nil {
		t.Skip(err)
	}
	defer Unmount(dir)
	d, err := NewDisk(dir, 64<<20)
	if errors.Is(err, ErrNoLoop) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for range 3 {
		if err := errors.Join(d.Mark(), synced(filepath.Join(d.Mount, "synced"))); err != nil {
			t.Fatal(err)
		}
		if d.Lost() == nil {
			t.Fatal("the mark is not there before the cut")
		}
		if err := errors.Join(d.Cut(), d.Restore()); err != nil {
			t.Fatal(err)
		}
		if err := d.Lost(); err != nil {
			t.Error(err)
		}
		if b, err := os.ReadFile(filepath.Join(d.Mount, "synced")); err != nil || string(b) != "synced" {
			t.Errorf("a synced file is lost: %q, %v", b, err)
		}
	}
}

func synced(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.WriteString("synced")
	return errors.Join(err, f.Sync(), f.Close())
}
