package reread

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, path, want string) {
	t.Helper()
	if got, err := File(path); string(got) != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestPipeIsReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(path, 0o600))
	written := make(chan error)
	go func() { written <- os.WriteFile(path, []byte("secret"), 0o600) }()
	expect(t, path, "secret")
	must(t, <-written)
	expect(t, path, "secret")
	must(t, os.Remove(path))
	expect(t, path, "secret")
}

func TestRegularFileIsReadAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte("first"), 0o600))
	expect(t, path, "first")

	// A pipe without a writer in its place must not keep later files from being read.
	must(t, os.Remove(path))
	must(t, syscall.Mkfifo(path, 0o600))
	expect(t, path, "first")
	must(t, os.Remove(path))
	if _, err := File(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing file yields %v", err)
	}
	must(t, os.WriteFile(path, []byte("second"), 0o600))
	expect(t, path, "second")
}
