package target

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A listing without one file would make a restore end at an older backup.
func TestListFailsIfStatFails(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, strings.Repeat("n", 200)), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The directory's path is within Linux's limit of 4,096 bytes, and the file's is not.
	d := &directory{path: dir + strings.Repeat("/.", (4000-len(dir))/2)}
	if all, err := d.List(t.Context()); err == nil && len(all) != 1 {
		t.Errorf("List returned %v and no error", all)
	}
}
