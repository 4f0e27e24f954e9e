package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/storage/badgerx"
)

func isDamage(err error) bool {
	_, ok := errors.AsType[*DamagedError](err)
	return ok
}

// oneTable returns the directory of a closed store whose table 1 has the key "a".
func oneTable(t *testing.T) string {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	set(t, s, "a", "1")
	must(t, s.Close())
	return dir
}

// Any trace of data shows that a missing MANIFEST or FORMAT was lost, and the store is not taken for new.
func TestStoreWithDataIsNeverNew(t *testing.T) {
	for name, c := range map[string]struct {
		last            checkpoint
		file            string
		noFormat, isNew bool
	}{
		"nothing":                 {isNew: true},
		"closed":                  {last: checkpoint{clean: true}},
		"a checkpointed MANIFEST": {last: checkpoint{manifest: 16}},
		"a checkpointed log":      {last: checkpoint{mems: []badgerx.MemExtent{{ID: 1}}}},
		"a table":                 {file: "000001.sst"},
		"a log":                   {file: "00001.mem"},
		"no FORMAT, nothing":      {noFormat: true, isNew: true},
		"no FORMAT, a MANIFEST":   {noFormat: true, file: badger.ManifestFilename},
		"no FORMAT, a table":      {noFormat: true, file: "000001.sst"},
		"no FORMAT, a log":        {noFormat: true, file: "00001.mem"},
	} {
		dir := disktest.Dir(t)
		if !c.noFormat {
			must(t, errors.Join(writeFormat(dir, baseFormat), writeCheckpoint(dir, &c.last)))
		}
		if c.file != "" {
			must(t, os.WriteFile(filepath.Join(dir, c.file), []byte("data"), 0o600))
		}
		before := fingerprint(t, dir)
		if err := recoverDir(dir, "boot-1"); c.isNew != (err == nil) || !c.isNew && (!isDamage(err) || fingerprint(t, dir) != before) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := checkNeverWritten(&checkpoint{}, []badgerx.MemFile{{Size: 1}, {}}, badgerx.OtherFiles{}); !isDamage(err) {
		t.Errorf("a log before an empty one: %v", err)
	}
}

func TestDamagedOwnFiles(t *testing.T) {
	content := (&checkpoint{boot: "b", manifest: 123, mems: []badgerx.MemExtent{{ID: 1, End: 456, First: 7}}}).encode()
	for i := range content {
		flipped := slices.Clone(content)
		flipped[i] ^= 1
		for _, b := range [][]byte{flipped, content[:i]} {
			if _, err := decodeCheckpoint(b); !isDamage(err) {
				t.Errorf("decoding %q returned %v", b, err)
			}
		}
	}
	dir := disktest.Dir(t)
	must(t, writeFormat(dir, 0))
	if _, err := readFormat(dir); !isDamage(err) {
		t.Errorf("format 0: %v", err)
	}
	s := openTest(t, disktest.Dir(t))
	for _, marker := range []string{"\x00", "\x02\x02"} {
		set(t, s, string(formatKey), marker)
		if _, err := ensureFormat(s); !isDamage(err) {
			t.Errorf("the format marker %q: %v", marker, err)
		}
	}
}

// Which logs survive depends on how the store stopped. Log 1 has 30 checkpointed batches and 70 more.
func TestPlanForMemtableLogs(t *testing.T) {
	original, _ := oneMemtable(t)
	_, _, end := tail(t, original)
	const first, second = "00001.mem", "00002.mem"
	write := func(name string, content []byte) func(string, *checkpoint) {
		return func(dir string, _ *checkpoint) { must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600)) }
	}
	rename := func(dir string, _ *checkpoint) {
		must(t, os.Rename(filepath.Join(dir, first), filepath.Join(dir, second)))
	}
	tear := func(dir string, last *checkpoint) {
		must(t, os.Truncate(filepath.Join(dir, first), end-1))
		write(second, nil)(dir, last)
	}
	const all, checkpointed, nothing, damaged = "all", "checkpointed", "nothing", "damaged"
	for name, c := range map[string]struct {
		boot    string
		prepare func(dir string, last *checkpoint)
		want    string
	}{
		"kill":                           {"boot-1", func(string, *checkpoint) {}, all},
		"unknown boot IDs":               {"", func(_ string, last *checkpoint) { last.boot = "" }, checkpointed},
		"clean stop":                     {"boot-1", func(_ string, last *checkpoint) { last.clean = true }, nothing},
		"kill while a log is created":    {"boot-1", write(second, nil), all},
		"kill before a log has entries":  {"boot-1", write(second, make([]byte, 100)), all},
		"torn write before an empty log": {"boot-1", tear, all},
		"power failure, unlisted log":    {"boot-2", func(_ string, last *checkpoint) { last.mems = nil }, nothing},
		"checkpointed log is empty":      {"boot-2", write(first, nil), damaged},
		"checkpointed log is missing":    {"boot-2", rename, damaged},
		"log begins at another version":  {"boot-2", func(_ string, last *checkpoint) { last.mems[0].First++ }, damaged},
	} {
		dir := disktest.Dir(t)
		copySparse(t, filepath.Join(original, badger.ManifestFilename), filepath.Join(dir, badger.ManifestFilename))
		content, err := os.Open(filepath.Join(original, first))
		must(t, err)
		log := make([]byte, end)
		_, err = content.ReadAt(log, 0)
		must(t, errors.Join(err, content.Close()))
		write(first, log)(dir, nil)
		last, err := readCheckpoint(original)
		must(t, err)
		durable := last.mems[0].End
		c.prepare(dir, last)
		must(t, writeCheckpoint(dir, last))

		p, err := planRecovery(dir, c.boot)
		got := "something else"
		switch {
		case isDamage(err):
			got = damaged
		case err != nil:
		case len(p.keep) == 0 && slices.Contains(p.remove, first):
			got = nothing
		case len(p.keep) == 1 && p.keep[0].End == durable:
			got = checkpointed
		case len(p.keep) == 1 && p.keep[0].End > durable:
			got = all
		}
		if got != c.want {
			t.Errorf("%s: the plan is %+v, which keeps %s, want %s: %v", name, p, got, c.want, err)
		}
	}
}

// appendRecord appends a record to MANIFEST that creates table 9, and that deletes table 1 if it stands
// for a compaction. It returns the file's new length.
func appendRecord(t *testing.T, dir string, compaction bool) int64 {
	record := []byte("\x0a\x02\x08\x09")
	if compaction {
		record = append(record, "\x0a\x04\x08\x01\x10\x01"...)
	}
	path := filepath.Join(dir, badger.ManifestFilename)
	content, err := os.ReadFile(path)
	must(t, err)
	content = binary.BigEndian.AppendUint32(content, uint32(len(record)))
	content = append(binary.BigEndian.AppendUint32(content, crc32.Checksum(record, castagnoli)), record...)
	must(t, os.WriteFile(path, content, 0o600))
	return int64(len(content))
}

// A record with a missing table is removed only if Badger may have rolled it back, and its input exists.
func TestPlanForMissingTable(t *testing.T) {
	original := oneTable(t)
	for name, c := range map[string]struct{ compaction, checkpointed, clean, noInput, recovers bool }{
		"compaction":                 {compaction: true, recovers: true},
		"checkpointed compaction":    {compaction: true, checkpointed: true, recovers: true},
		"compaction without input":   {compaction: true, noInput: true},
		"compaction, clean stop":     {compaction: true, checkpointed: true, clean: true},
		"flush after the checkpoint": {recovers: true},
		"checkpointed flush":         {checkpointed: true},
	} {
		dir := copyDir(t, original)
		last := checkpoint{boot: "boot-1", clean: c.clean}
		if size := appendRecord(t, dir, c.compaction); c.checkpointed {
			last.manifest = size
		}
		must(t, writeCheckpoint(dir, &last))
		if c.noInput {
			must(t, os.Remove(filepath.Join(dir, "000001.sst")))
		}
		err := recoverDir(dir, "boot-1")
		damage, _ := errors.AsType[*DamagedError](err)
		if c.recovers && (err != nil || !slices.Equal(listedTables(t, dir), []uint64{1})) || !c.recovers && (damage == nil || damage.File != "000009.sst") {
			t.Errorf("%s: %v", name, err)
		}
	}
	must(t, writeCheckpoint(original, &checkpoint{boot: "boot-1"}))
	damageInPlace(t, filepath.Join(original, "000001.sst"), 5)
	requireDamage(t, original)
}

// Compactions wait until Badger is open, so the memtables of a crash must not wait for a compaction.
func TestStoreOpensAfterACrashInAWriteStall(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(dir)
		must(t, mustOpen(t, o).Close())
		s := mustOpen(t, o)
		must(t, s.Checkpoint(nil))
		// Virtual time stands still while the test writes, so no compaction begins.
		stall, keys := s.db.Opts().NumLevelZeroTablesStall, 0
		for {
			mems, _, err := badgerx.ListFiles(dir)
			must(t, err)
			if s.db.Levels()[0].NumTables == stall && len(mems) == memTablesMax+2 {
				break
			}
			set(t, s, scatteredKey(keys), strings.Repeat("v", 50_000))
			must(t, s.buffer.flush())
			keys++
			synctest.Wait()
		}
		o.Dir = copyDir(t, dir)
		must(t, s.Close())
		opened := make(chan *Store, 1)
		go func() { opened <- mustOpen(t, o) }()
		select {
		case s = <-opened:
		case <-time.After(time.Minute):
			t.Fatal("the store does not open")
		}
		defer s.Close()
		if get(t, s, scatteredKey(keys-1)) == "-" {
			t.Error("the last key is missing")
		}
	})
}
