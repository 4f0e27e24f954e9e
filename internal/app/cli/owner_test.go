package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

const serviceUID, serviceGID = 65532, 65533

// serviceDir returns an empty directory of a user other than root.
func serviceDir(t *testing.T) string {
	longtest.SkipUnlessFull(t)
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}
	dir := t.TempDir()
	if err := os.Chown(dir, serviceUID, serviceGID); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRootCreatesFilesForTheDirectorysOwner(t *testing.T) {
	restored, recovered := serviceDir(t), serviceDir(t)
	for _, args := range [][]string{{"restore", emptyBackup(t), "--data-dir", restored}, {"recover", restored, "--data-dir", recovered}} {
		if code, _, log := command(nil, args...); code != 0 || strings.Contains(log, "chown") {
			t.Fatalf("%q: exit %d, logged %q", args, code, log)
		}
		err := filepath.Walk(args[3], func(path string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			if stat := info.Sys().(*syscall.Stat_t); stat.Uid != serviceUID || stat.Gid != serviceGID {
				t.Errorf("%s belongs to %d:%d", path, stat.Uid, stat.Gid)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
	dir := t.TempDir() + "/new"
	if code, _, log := command(nil, "restore", emptyBackup(t), "--data-dir", dir); code != 0 || !strings.Contains(log, "chown -R USER: "+dir) {
		t.Errorf("into a new directory: exit %d, logged %q", code, log)
	}
}

func TestCheckByRootWarns(t *testing.T) {
	for dir, want := range map[string]bool{serviceDir(t): true, t.TempDir(): false} {
		if code, _, log := command(nil, "server", "--check", "--data-dir", dir); code != 0 || strings.Contains(log, "sudo -u") != want {
			t.Errorf("exit %d, logged %q; want a warning: %v", code, log, want)
		}
	}
}
