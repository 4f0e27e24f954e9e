package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
)

func TestLockDataDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "x", "y")
	first, err := lockDataDir(dir + "/")
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory is %v, %v", info.Mode(), err)
	}
	if _, err := lockDataDir(dir); exit.Code(err) != exit.Busy {
		t.Errorf("taken twice: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	// The content of an unlocked lock file is irrelevant.
	if err := os.WriteFile(filepath.Join(dir, lockName), []byte("some very long nonsense that is no process id"), 0o600); err != nil {
		t.Fatal(err)
	}
	second, err := lockDataDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if err := os.Truncate(filepath.Join(dir, lockName), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := lockDataDir(dir); err == nil || !strings.Contains(err.Error(), "process (unknown)") {
		t.Errorf("refused with %v", err)
	}
}

func TestUnusableDataDir(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{file, filepath.Join(file, "below")} {
		if _, err := lockDataDir(dir); exit.Code(err) != exit.Config || !strings.Contains(err.Error(), "data-dir = ") || !strings.Contains(err.Error(), "not a directory") {
			t.Errorf("%s: %v", dir, err)
		}
	}
}

func TestTwoDataDirsCannotShareALog(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	lock, err := lockDataDir(first)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := os.Symlink(filepath.Join(first, "log"), filepath.Join(second, "log")); err != nil {
		t.Fatal(err)
	}
	if _, err := lockDataDir(second); exit.Code(err) != exit.Busy || !strings.Contains(err.Error(), "the log in") {
		t.Errorf("refused with %v", err)
	}
	if entries, _ := os.ReadDir(second); len(entries) != 1 {
		t.Errorf("the refused directory has %v", entries)
	}
}
