package target

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func expectFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	var got []string
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if !slices.Equal(got, want) {
		t.Errorf("the directory holds %q, want %q", got, want)
	}
}

// A backup in progress has no name, and removes only its own node's leftovers.
func TestPendingFileLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "new")
	for _, name := range []string{"old.n1.part", "old.n2.part"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f, err := createPending(path, "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer f.discard()
	if probe, err := createUnnamed(path); err == nil {
		probe.Close()
		expectFiles(t, dir, "old.n2.part")
	}
	if err := f.publish(); err != nil {
		t.Fatal(err)
	}
	expectFiles(t, dir, "new", "old.n2.part")

	named, err := createNamed(path, path+".n1.part")
	if err != nil {
		t.Fatal(err)
	}
	if err := named.publish(); !errors.Is(err, os.ErrExist) {
		t.Errorf("publishing over an existing file returned %v", err)
	}
	named.discard()
	expectFiles(t, dir, "new", "old.n2.part")
}

// A backup that cannot be synced does not get its final name.
func TestBackupThatIsNotDurable(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/dev/null", dir+"/1.part"); err != nil { // Writes succeed and the sync fails.
		t.Fatal(err)
	}
	f, err := createNamed(dir+"/1", dir+"/1.part")
	if err != nil {
		t.Fatal(err)
	}
	if f.publish() == nil {
		t.Error("the file was published")
	}
	f.discard()
	expectFiles(t, dir)
}
