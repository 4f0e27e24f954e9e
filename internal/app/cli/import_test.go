package cli

import (
	"os"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
)

func TestImportExplainsAnRDBFile(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/last night", []byte("REDIS0011"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		dir + "/last night":           "--dir " + dir + " --dbfilename 'last night'",
		"file://" + dir + "/dump.rdb": "--dir " + dir + " --dbfilename dump.rdb",
	} {
		if code, _, log := command(nil, "import", path); code != exit.Usage || !strings.Contains(log, want) {
			t.Errorf("%s: exit %d, logged %q; want %q", path, code, log, want)
		}
	}
}
