package demo

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestPortsFileWithoutNodesIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, portsName), []byte("[]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Run(t.Context(), Options{Dir: dir}); !errors.Is(err, ErrOptions) {
		t.Errorf("Run returned %v, want ErrOptions", err)
	}
}
