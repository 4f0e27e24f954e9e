package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kahuna/internal/app/exit"
)

// failIn returns an accessFunc that fails in one directory.
func failIn(denied string, err error) accessFunc {
	return func(dir string) error {
		if dir == denied {
			return err
		}
		return mayCreateFiles(dir)
	}
}

// startAndCheck returns the errors of a start and of --check.
func startAndCheck(dir string, access accessFunc) []error {
	checkErr := checkDataDir(dir, access)
	lock, err := lockWritableDataDir(dir, access)
	if err == nil {
		err = lock.Close()
	}
	return []error{err, checkErr}
}

func TestUnwritableDirectoryIsRefused(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"log", "store", "groups/0", "groups/12", "groups/lost+found", "lost+found"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{".", "log", "store", "groups", "groups/12"} {
		denied := filepath.Join(dir, name)
		for _, cause := range []error{syscall.EACCES, syscall.EPERM, syscall.EROFS} {
			for _, err := range startAndCheck(dir, failIn(denied, cause)) {
				if !errors.Is(err, cause) || exit.Code(err) != exit.Config || !strings.Contains(err.Error(), "cannot create files in "+denied+":") {
					t.Errorf("with %v in %s: got %v", cause, name, err)
				}
			}
		}
	}
	if _, err := os.Stat(filepath.Join(dir, lockName)); err == nil {
		t.Error("a refused start has created the lock file")
	}
	for name, cause := range map[string]error{"lost+found": syscall.EACCES, "groups/lost+found": syscall.EACCES, "groups/12": syscall.ENOENT} {
		if err := errors.Join(startAndCheck(dir, failIn(filepath.Join(dir, name), cause))...); err != nil {
			t.Errorf("with %v in %s: got %v", cause, name, err)
		}
	}
}

func TestCheckOfAMissingDataDir(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "new", "data")
	if err := checkDataDir(dir, mayCreateFiles); err != nil {
		t.Error(err)
	}
	if err := checkDataDir(dir, failIn(parent, syscall.EACCES)); !errors.Is(err, syscall.EACCES) {
		t.Errorf("in an unwritable parent: got %v", err)
	}
	t.Chdir(parent)
	if err := checkDataDir("data", failIn(".", syscall.EACCES)); err != nil {
		t.Errorf("the node may have another working directory, but got %v", err)
	}
	if entries, err := os.ReadDir(parent); err != nil || len(entries) > 0 {
		t.Errorf("the check has left %v, %v", entries, err)
	}
}

func TestCreatedByUnit(t *testing.T) {
	existing := t.TempDir()
	missing := filepath.Join(existing, "kahuna")
	for _, tc := range []struct {
		dir, stateDir string
		want          bool
	}{{missing, missing, true}, {missing + "/data", missing, true}, {missing + "2", missing, false}, {missing, existing, false}} {
		if got := createdByUnit(tc.dir, tc.stateDir); got != tc.want {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}
