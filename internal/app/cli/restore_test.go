package cli

import (
	"os"
	"strings"
	"testing"

	"kahuna/internal/cluster/backup/archive"
)

func TestKeyRejectsAnUnencryptedBackup(t *testing.T) {
	e, err := archive.NewEncoder(archive.Header{ID: 10}, "")
	if err != nil {
		t.Fatal(err)
	}
	e.End()
	path := t.TempDir() + "/backup"
	if err := os.WriteFile(path, e.Take(), 0o600); err != nil {
		t.Fatal(err)
	}
	env := []string{"KAHUNA_BACKUP_ENCRYPTION_KEY=" + strings.Repeat("0123456789abcdef", 4)}
	for _, args := range [][]string{{"backup", "verify", path}, {"restore", path, "--data-dir", t.TempDir()}} {
		if code, _, log := command(env, args...); code == 0 || !strings.Contains(log, "--allow-unencrypted") {
			t.Errorf("%q: exit %d, %s", args, code, log)
		}
	}
	if code, _, log := command(env, "backup", "verify", path, "--allow-unencrypted"); code != 0 {
		t.Errorf("with the flag: exit %d, %s", code, log)
	}
}
