package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/tests/framework"
)

// TestBackupAndRestore restores a lost cluster from its backups.
func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second, fresh := filepath.Join(dir, "monday"), filepath.Join(dir, "tuesday"), filepath.Join(dir, "new", "data")
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	c := connect(t, s.Listen)
	expect(t, c, `+"OK"`, "SET", "stays", "1")
	expect(t, c, `+"OK"`, "ACL", "SETUSER", "app", "on", ">secret-of-app", "+@all", "~*")
	id := do(t, c, "BACKUP", "TO", first).String()
	expect(t, c, `+"OK"`, "ACL", "SETLIMIT", "app", "CLIENTS", "7")
	expect(t, c, `+"OK"`, "CONFIG", "SET", "leader-zones", "east")
	expect(t, c, `+"OK"`, "MSET", "stays", "2", "later", "x")
	expect(t, c, "1", "SEQNEXT", "orders", "IDEM", "one")
	token := do(t, c, "LOCK", "held", "me", "60000").String()
	do(t, c, "BACKUP", "TO", second, "SINCE", id)
	if list := do(t, c, "BACKUP", "LIST").String(); !strings.Contains(list, first) || !strings.Contains(list, second) {
		t.Errorf("BACKUP LIST tells %s", list)
	}
	s.Kill()

	for _, bad := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{second, "--sequence-skip", "0"}, 1, "list that backup's file first"},
		{[]string{filepath.Join(dir, "none"), "--sequence-skip", "0"}, 1, "no such file"},
		{[]string{"--sequence-skip", "0"}, 64, "missing backup file"},
		{[]string{first, second}, 64, "Pass --sequence-skip N"},
	} {
		if code, _, says := command(t, append([]string{"restore", "--data-dir", fresh}, bad.args...)...); code != bad.code || !strings.Contains(says, bad.says) {
			t.Errorf("restore %q: exit code %d, %q", bad.args, code, says)
		}
	}
	if left, _ := os.ReadDir(filepath.Dir(fresh)); len(left) > 0 {
		t.Errorf("failures have left %v", left)
	}
	if code, out, says := command(t, "restore", first, second, "--sequence-skip", "0", "--data-dir", fresh, "--replication-factor", "5"); code != 0 || !strings.HasPrefix(out, "2 keys, 1 sequences and 1 locks are in ") ||
		!strings.Contains(says, `had leader-zones = "east"`) || !strings.Contains(says, `had replication-factor = "3"`) {
		t.Fatalf("restore: exit code %d, %q, %q", code, out, says)
	}
	// The directory may be a mount point, such as a new ext4 disk, so restore must fill it and not
	// replace it.
	there := t.TempDir()
	if err := os.Mkdir(filepath.Join(there, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	before, err := os.Stat(there)
	if code, _, says := command(t, "restore", first, "--sequence-skip", "0", "--data-dir", there); code != 0 || err != nil {
		t.Errorf("restore to a directory that is there: exit code %d, %q, %v", code, says, err)
	}
	if after, err := os.Stat(there); err != nil || !os.SameFile(before, after) {
		t.Errorf("the directory was replaced by another one: %v", err)
	}
	if code, _, says := command(t, "restore", first, "--sequence-skip", "0", "--data-dir", there); code != 78 || !strings.Contains(says, "not empty") {
		t.Errorf("over what was restored there: exit code %d, %q", code, says)
	}
	if code, _, says := command(t, "restore", first, "--sequence-skip", "0", "--data-dir", fresh); code != 78 || !strings.Contains(says, "not empty") {
		t.Errorf("over what is there: exit code %d, %q", code, says)
	}

	// The server does not finalize by itself here, so the version is the one that restore wrote.
	c = connect(t, start(t, framework.ServerConfig{Dir: fresh, Args: []string{"--upgrade-finalize", "manual"}}).Listen)
	if info := do(t, c, "INFO", "cluster").Text; !strings.Contains(info, "cluster_version:11") {
		t.Errorf("the restored cluster is not at version 11: %s", info)
	}
	if info := do(t, c, "PARTITION", "INFO", "1").String(); !strings.Contains(info, `$"replication" 5`) {
		t.Errorf("the restored cluster is to have 5 replicas of everything, and has %s", info)
	}
	expect(t, c, `[$"2" $"x"]`, "MGET", "stays", "later")
	expect(t, c, "1", "SEQNEXT", "orders", "IDEM", "one")
	expect(t, c, "2", "SEQNEXT", "orders")
	expect(t, c, "(nil)", "LOCK", "held", "you", "1000")
	expect(t, c, token, "LOCK", "held", "me", "1000")
	if next := do(t, c, "LOCK", "other", "me", "1000").String(); len(next) < len(token) || len(next) == len(token) && next <= token {
		t.Errorf("the next token is %s, after %s", next, token)
	}
	expect(t, c, `+"OK"`, "AUTH", "app", "secret-of-app")
	expect(t, c, `[$"clients" 7]`, "ACL", "GETLIMIT", "app")
}
