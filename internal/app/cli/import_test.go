package cli

import (
	"os"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/nettest"
)

func TestImportPointsAFileToKVImport(t *testing.T) {
	t.Chdir(t.TempDir())
	// The second file is also an address, so the command still tries it.
	for name, wantCode := range map[string]int{"./keys.json": exit.Usage, nettest.RefusingAddr(t): exit.Unavailable} {
		if err := os.WriteFile(name, []byte("[]"), 0o600); err != nil {
			t.Fatal(err)
		}
		code, _, log := command(nil, "import", name, "--addr", nettest.RefusingAddr(t), "--timeout", "50ms")
		if code != wantCode || !strings.Contains(log, "run: kahuna kv import "+name) {
			t.Errorf("%s: exit %d, logged %q", name, code, log)
		}
	}
}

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
