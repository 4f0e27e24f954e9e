package cli

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kahuna/internal/app/exit"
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
		if code, _, log := command(nil, append(args, "--sequence-skip", "0")...); code != 0 || strings.Contains(log, "chown") {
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
	if code, _, log := command(nil, "restore", emptyBackup(t), "--data-dir", dir, "--sequence-skip", "0"); code != 0 || !strings.Contains(log, "chown -R USER: "+dir) {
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

// TestCheckAsAnotherUser runs the check as a user to whom permissions apply.
func TestCheckAsAnotherUser(t *testing.T) {
	const otherUID = serviceUID - 1
	dir, volume, shared := serviceDir(t), t.TempDir(), t.TempDir()
	program := filepath.Join(shared, "kahuna")
	binary, err := os.ReadFile(os.Args[0])
	err = errors.Join(err, os.WriteFile(program, binary, 0o755), os.Symlink(volume, filepath.Join(dir, "log")),
		os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(shared, 0o755), os.Chmod(volume, 0o755), os.Chmod(dir, 0o700))
	if err != nil {
		t.Fatal(err)
	}
	check := func(uid uint32, dir string, code int, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, "server", "--check", "--data-dir", dir)
		cmd.Env = append(os.Environ(), asProgram+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: serviceGID}}
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			t.Errorf("user %d in %s: %v, want exit code %d and %q:\n%s", uid, dir, err, code, want, out)
		}
	}
	check(serviceUID, dir, exit.Config, "cannot create files in "+dir+"/log")
	check(serviceUID, shared+"/data", exit.Config, "cannot create files in "+shared)
	check(serviceUID, shared, exit.Config, "cannot create files in "+shared)
	check(otherUID, dir, 0, "belongs to another user")
	if err := os.Chown(volume, serviceUID, serviceGID); err != nil {
		t.Fatal(err)
	}
	check(serviceUID, dir, 0, "valid")
	if _, err := os.Stat("/var/lib/kahuna"); err != nil {
		check(serviceUID, "/var/lib/kahuna", 0, "the systemd unit creates")
	}
}
