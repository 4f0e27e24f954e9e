package kvcopy

import (
	"os/exec"
	"path/filepath"
	"testing"
)

func TestImportAfterARestoreSkips(t *testing.T) {
	f := start(t)
	backup, dir := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	f.do("BACKUP TO %s", backup)
	for _, command := range []string{"SEQNEXT low COUNT 5", "SEQNEXT high COUNT 5000", "SEQCREATE unused", "SEQCREATE down START -1 STEP -2", "SEQNEXT down"} {
		f.do("%s", command)
	}
	content, _ := f.export(ExportOptions{})
	if out, err := exec.Command(program, "restore", backup, "--data-dir", dir, "--sequence-skip", "100").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f = startIn(t, dir)
	f.imports(ImportOptions{}, content, counts{Created: 4})
	f.imports(ImportOptions{}, content, counts{Unchanged: 4})
	for name, want := range map[string]string{"low": "106", "high": "5101", "unused": "101", "down": "-203"} {
		if got := f.do("SEQNEXT %s", name); got != want {
			t.Errorf("%s continues with %s, want %s", name, got, want)
		}
	}
}
