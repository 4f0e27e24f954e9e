package recovery_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDamagedDirectoryIsRefused(t *testing.T) {
	withCluster(t, 1, 1, func(f fixture) {
		f.Do(0, &op.Set{Key: []byte("lost"), Value: []byte("1")}, &op.Set{Key: []byte("kept"), Value: []byte("the value")})
		f.Stop(0)
		dir := filepath.Join(f.dataDir(0), "store")
		s, err := storage.Open(storage.Options{Dir: dir, Logger: zerolog.Nop()})
		must(f.t, err)
		b := s.NewBatch()
		b.Delete(storage.AppendCurrent(nil, op.Key([]byte("lost"))))
		must(f.t, errors.Join(b.Commit(), s.Close()))

		if _, err := f.recover(false, f.dataDir(0)); !errors.Is(err, fsm.ErrMiscounted) {
			f.t.Errorf("without a key: %v", err)
		}
		got, err := f.recover(true, f.dataDir(0))
		if err != nil || got.values["kept"] != "the value" || !strings.Contains(got.report, "LOST: records of partition") {
			f.t.Errorf("with AllowMissing: %v\n%s", err, got.report)
		}

		tables, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
		for _, path := range tables {
			content, err := os.ReadFile(path)
			must(f.t, err)
			must(f.t, os.WriteFile(path, bytes.ReplaceAll(content, []byte("the value"), []byte("THE VALUE")), 0o600))
		}
		_, err = f.recover(true, f.dataDir(0))
		if _, damaged := errors.AsType[*storage.DamagedError](err); !damaged {
			f.t.Errorf("with a damaged table: %v", err)
		}
	})
}
