package trap

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

// The hooks depend on the source text of txn/commit and txn/coord, and no other test builds with them.
func TestHooksCompile(t *testing.T) {
	files, err := Overlay(filepath.Join("..", "..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	longtest.SkipIfShort(t)
	dir, replace := t.TempDir(), map[string]string{}
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for path, text := range files {
		replace[path] = write(filepath.Base(path), []byte(text))
	}
	index, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-overlay", write("overlay.json", index), "kahuna/txn/coord").CombinedOutput(); err != nil {
		t.Errorf("txn/coord does not compile with the hooks; update them: %v\n%s", err, out)
	}
}
