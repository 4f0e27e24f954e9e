package logfile

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/raftgroup/wal"
)

// TestTearTail tears the log of a process that was killed between batches. It must not tear one
// that was killed within a batch, because no batch starts after an incomplete one.
func TestTearTail(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, missing := range []int{0, 4096} {
		t.Run(fmt.Sprintf("%d bytes missing", missing), func(t *testing.T) {
			dir := killed(t, missing)
			torn, err := TearTail(rand.New(rand.NewPCG(1, 2)), dir)
			if err != nil || torn != (missing == 0) {
				t.Errorf("got %v, %v", torn, err)
			}
			l, err := wal.Open(wal.Options{Dir: filepath.Join(dir, "log")})
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
		})
	}
}

func TestTearTailRespectsATornBatchInTheNextSegment(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := killed(t, 0)
	next := append(make([]byte, segmentHeader), "part of a batch"...)
	if err := os.WriteFile(filepath.Join(dir, "log", "0000000000000002.wal"), next, 0o600); err != nil {
		t.Fatal(err)
	}
	if torn, err := TearTail(rand.New(rand.NewPCG(1, 2)), dir); torn || err != nil {
		t.Errorf("got %v, %v", torn, err)
	}
}

// killed returns the data directory of a server that was killed before the end of a batch was
// written.
func killed(t *testing.T, missing int) string {
	t.Helper()
	open, dir := t.TempDir(), t.TempDir()
	const segment = "0000000000000001.wal"
	writing := func(f *os.File) error { // the durable watermark has not advanced yet
		if filepath.Base(f.Name()) != segment {
			return nil
		}
		return errors.Join(copyFile(open, dir, "mark"), copyFile(open, dir, segment))
	}
	l, err := wal.Open(wal.Options{Dir: open, SegmentBytes: 1 << 20, Sync: writing})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for i := range uint64(3) {
		if err := l.Group(1).StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: bytes.Repeat([]byte{'x'}, 12_000)}); err != nil {
			t.Fatal(err)
		}
	}
	all, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := Current(all)
	if err := Overwrite(s.Path, int64(s.Used()-missing), make([]byte, missing)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// copyFile copies a log file into a data directory.
func copyFile(log, dir, name string) error {
	b, err := os.ReadFile(filepath.Join(log, name))
	if err != nil {
		return err
	}
	to := filepath.Join(dir, "log")
	return errors.Join(os.MkdirAll(to, 0o700), os.WriteFile(filepath.Join(to, name), b, 0o600))
}
