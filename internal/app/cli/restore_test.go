package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
)

// emptyBackup writes an unencrypted backup without keys, and returns its path.
func emptyBackup(t *testing.T) string {
	e, err := archive.NewEncoder(archive.Header{ID: 10, ClusterVersion: op.V3}, "")
	if err != nil {
		t.Fatal(err)
	}
	e.End()
	path := t.TempDir() + "/backup"
	if err := os.WriteFile(path, e.Take(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestKeyRejectsAnUnencryptedBackup(t *testing.T) {
	path := emptyBackup(t)
	env := []string{"KAHUNA_BACKUP_ENCRYPTION_KEY=" + strings.Repeat("0123456789abcdef", 4)}
	for _, args := range [][]string{{"backup", "verify", path}, {"restore", path, "--data-dir", t.TempDir(), "--sequence-skip", "0"}} {
		if code, _, log := command(env, args...); code == 0 || !strings.Contains(log, "--allow-unencrypted") {
			t.Errorf("%q: exit %d, %s", args, code, log)
		}
	}
	if code, _, log := command(env, "backup", "verify", path, "--allow-unencrypted"); code != 0 || !strings.Contains(log, "is not encrypted") {
		t.Errorf("with the flag: exit %d, %s", code, log)
	}
	if code, _, log := command(append(env, "KAHUNA_ALLOW_UNENCRYPTED=1"), "backup", "verify", path); code != 0 || !strings.Contains(log, "is not encrypted") {
		t.Errorf("with the variable: exit %d, %s", code, log)
	}
}

func TestSequenceSkipIsRequired(t *testing.T) {
	for subcommand, source := range map[string]string{"restore": emptyBackup(t), "recover": t.TempDir()} {
		if code, _, log := command(nil, subcommand, source, "--data-dir", t.TempDir()); code != exit.Usage || !strings.Contains(log, "Pass --sequence-skip N") {
			t.Errorf("%s: exit %d, %s", subcommand, code, log)
		}
	}
}

func TestRestoreNeedsNoFilesOfTheLostNode(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := t.TempDir()
	settings := "listen-tls = true\nbackup-target = 's3://backups'\nbackup-s3-endpoint = 'http://127.0.0.1:1'\nbackup-s3-access-key = 'a'\n"
	for _, key := range []string{"peer-tls-cert", "peer-tls-key", "peer-tls-ca", "tls-cert", "tls-key", "cluster-secret", "requirepass", "backup-s3-secret-key"} {
		settings += fmt.Sprintf("%s-file = '%s/lost'\n", key, dir)
	}
	file := dir + "/old node.toml"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, log := command(nil, "restore", emptyBackup(t), "--config", file, "--data-dir", dir+"/restored", "--sequence-skip", "0")
	if want := fmt.Sprintf("kahuna server --config '%s' --data-dir %s/restored\n", file, dir); code != 0 || !strings.HasSuffix(out, want) {
		t.Errorf("exit %d, printed %q, logged %q; want %q", code, out, log, want)
	}
	if !strings.Contains(log, "may not record that the nodes had requirepass") {
		t.Errorf("for a backup of an old release, the log has %q", log)
	}
	if _, err := os.Stat(dir + "/restored/cluster-secret"); err == nil {
		t.Error("the temporary secret is left in the data directory")
	}
	if code, _, log := command(nil, "backup", "verify", "s3://backups", "--config", file); code != exit.Config || !strings.Contains(log, "backup-s3-secret-key") {
		t.Errorf("S3 without its secret: exit %d, logged %q", code, log)
	}
}
