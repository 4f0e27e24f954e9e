package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRereadSecrets(t *testing.T) {
	password, key := filepath.Join(t.TempDir(), "password"), filepath.Join(t.TempDir(), "key")
	put := func(file, content string) {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	longKey := strings.Repeat("k", encryptionKeyBytesMin)
	put(password, "old\n")
	put(key, longKey)
	c, err := Load(Sources{Flag: func(string) (string, bool) { return "", false }, ReadFile: os.ReadFile,
		Environ: []string{"KAHUNA_REQUIREPASS_FILE=" + password, "KAHUNA_BACKUP_ENCRYPTION_KEY_FILE=" + key}})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ content, want, padded string }{
		{"new\n", "new", ""}, {"", "old", ""}, {"new \n", "new ", "requirepass"}, {"new\n  \n", "new\n  ", "requirepass"},
	} {
		put(password, step.content)
		put(key, "short") // One invalid file must not hold back the others.
		next, err := c.RereadSecrets()
		if next.RequirePass != step.want || next.BackupEncryptionKey != longKey || err == nil || c.RequirePass != "old" {
			t.Errorf("%q: the password is %q and the key %q: %v", step.content, next.RequirePass, next.BackupEncryptionKey, err)
		}
		if got := strings.Join(next.PaddedSecrets(), " "); got != step.padded {
			t.Errorf("%q: the padded secrets are %q", step.content, got)
		}
	}
}
