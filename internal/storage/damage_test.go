package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"

	"kahuna/internal/base/codec"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/storage/badgerx"
)

// runDir returns the directory of a killed store that has tables and a memtable, and its progress.
func runDir(t *testing.T) (string, progress) {
	t.Helper()
	dir := disktest.Dir(t)
	p := runAndKill(t, dir, "boot-1", 4000, 250)
	p2 := runAndKill(t, dir, "boot-1", 300, 250)
	return dir, progress{committed: p2.committed, checkpointed: max(p.checkpointed, p2.checkpointed, p2.opened)}
}

// flip copies a store and flips bits in one of its files.
func flip(t *testing.T, dir, name string, rnd *rand.Rand) (copied string, at int64) {
	t.Helper()
	to := copyDir(t, dir)
	path := filepath.Join(to, name)
	b, err := os.ReadFile(path)
	must(t, err)
	if strings.HasSuffix(name, ".mem") { // most of it is zeros
		b = bytes.TrimRight(b, "\x00")
	}
	at = rnd.Int64N(int64(len(b)))
	flipInPlace(t, path, at, 1<<rnd.IntN(8))
	return to, at
}

// A flipped bit in any file causes an error or is harmless. It never causes a wrong or missing key.
func TestFlippedBits(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, p := runDir(t)
	rnd := rand.New(rand.NewPCG(5, 5))
	files := map[string][]string{}
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, e := range entries {
		kind := filepath.Ext(e.Name())
		if kind == "" {
			kind = e.Name()
		}
		if info, err := e.Info(); err == nil && info.Size() > 0 && e.Name() != lockFile && e.Name() != "LOCK" {
			files[kind] = append(files[kind], e.Name())
		}
	}
	for kind, rounds := range map[string]int{".mem": 30, ".sst": 30, "MANIFEST": 30, checkpointFile: 10, formatFile: 10, ".vlog": 3, "KEYREGISTRY": 5} {
		if len(files[kind]) == 0 {
			t.Fatalf("no %s to damage in %v", kind, files)
		}
		t.Run(strings.Trim(kind, "."), func(t *testing.T) {
			rounds := longtest.Pick(3, rounds)
			found := 0
			for range rounds {
				if flippedBitIsFound(t, dir, files[kind][rnd.IntN(len(files[kind]))], p, rnd) {
					found++
				}
			}
			t.Logf("%d of %d found", found, rounds)
		})
	}
}

// flippedBitIsFound flips a bit in a copy of a store and reports whether Open refuses it. If not,
// all data must be intact.
func flippedBitIsFound(t *testing.T, dir, name string, p progress, rnd *rand.Rand) bool {
	t.Helper()
	to, at := flip(t, dir, name, rnd)
	defer os.RemoveAll(to)
	before := fingerprint(t, to)
	s, err := Open(testOptions(to))
	if err != nil {
		var damage *DamagedError
		var newer ErrNewerFormat
		if !errors.As(err, &damage) && !errors.As(err, &newer) {
			t.Errorf("%s, byte %d: not said to be damage: %v", name, at, err)
		} else if fingerprint(t, to) != before {
			t.Errorf("%s, byte %d: refused (%v), and changed", name, at, err)
		}
		return true
	}
	n, err := crashWorkload.check(s)
	if err != nil || n < p.checkpointed {
		t.Errorf("%s, byte %d: at batch %d of %d, %d were durable: %v", name, at, n, p.committed, p.checkpointed, err)
	}
	must(t, s.Close())
	return false
}

// Scans and point reads detect damage that appears while the store is open, and it is remembered
// across a restart.
func TestDamageWhileOpen(t *testing.T) {
	for _, how := range []string{"get", "scan"} {
		t.Run(how, func(t *testing.T) {
			o := testOptions(disktest.Dir(t))
			s := mustOpen(t, o)
			for n := range uint64(300) {
				must(t, crashWorkload.commit(s, n+1))
			}
			must(t, s.Close())
			s = mustOpen(t, o)
			tables, err := filepath.Glob(filepath.Join(o.Dir, "*.sst"))
			must(t, err)
			damageInPlace(t, tables[0], 6000) // the second block
			v := s.Snapshot()
			switch how {
			case "get":
				for i := range crashWorkload.keys {
					if _, _, err = v.Get(crashWorkload.key(uint64(i))); err != nil {
						break
					}
				}
			case "scan":
				err = v.Scan(nil, nil, false, true, func(_, _ []byte) (bool, error) { return true, nil })
			}
			v.Close()
			var damage *DamagedError
			if !errors.As(err, &damage) {
				t.Errorf("reading gives %v", err)
			}
			if err := s.Close(); !errors.As(err, &damage) {
				t.Errorf("Close gives %v", err)
			}
			damageInPlace(t, tables[0], 6000) // repaired, but a compaction may have lost the keys
			if _, err := Open(o); !errors.As(err, &damage) {
				t.Errorf("Open after that gives %v", err)
			}
		})
	}
}

// damageInPlace flips several bits of a byte.
func damageInPlace(t *testing.T, path string, at int64) {
	t.Helper()
	flipInPlace(t, path, at, 0x55)
}

// flipInPlace flips bits of a byte in the page cache, where a mapping of the file sees it.
func flipInPlace(t *testing.T, path string, at int64, bits byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	must(t, err)
	b[0] ^= bits
	_, err = f.WriteAt(b[:], at)
	must(t, errors.Join(err, f.Close()))
}

// A missing file is damage unless its content is known to be elsewhere.
func TestMissingFiles(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, _ := runDir(t)
	mems, _, err := badgerx.ListFiles(dir)
	must(t, err)
	newest := mems[len(mems)-1].Name
	tables, _, err := badgerx.ReadManifest(dir, 0, false) // a kill may leave unlisted table files
	must(t, err)
	for _, name := range []string{badger.ManifestFilename, formatFile, newest, table.IDToFilename(tables[0])} {
		to := copyDir(t, dir)
		must(t, os.Remove(filepath.Join(to, name)))
		var damage *DamagedError
		if s, err := Open(testOptions(to)); !errors.As(err, &damage) {
			t.Errorf("without %s: %v", name, err)
			if err == nil {
				_ = s.Close()
			}
		}
	}
}

// A kill between creating and sizing a log leaves an empty file, which Badger refuses to open
// (badger#2207).
func TestEmptyMemFile(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, p := runDir(t)
	mems, _, err := badgerx.ListFiles(dir)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, badgerx.MemName(mems[len(mems)-1].ID+1)), nil, 0o600))
	s := openTest(t, dir)
	if n, err := crashWorkload.check(s); n < p.committed || err != nil {
		t.Fatal(n, p, err)
	}
}

// tail returns the path of the newest memtable log, the offsets of its entries, and its end.
func tail(t *testing.T, dir string) (path string, starts []int64, end int64) {
	t.Helper()
	mems, _, err := badgerx.ListFiles(dir)
	must(t, err)
	path = filepath.Join(dir, mems[len(mems)-1].Name)
	b, err := os.ReadFile(path)
	must(t, err)
	const headerBytes, crcBytes = 20, 4
	for end = headerBytes; b[end] != 0; {
		starts = append(starts, end)
		d := codec.NewDecoder(b[end+2:])
		keyBytes, valueBytes, _ := d.Uint(), d.Uint(), d.Uint()
		end = int64(len(b)-len(d.Rest())) + int64(keyBytes+valueBytes) + crcBytes
	}
	return path, starts, end
}

// oneMemtable returns a killed store with 100 batches in one memtable, the first 30 checkpointed.
func oneMemtable(t *testing.T) (string, progress) {
	t.Helper()
	o := testOptions(disktest.Dir(t))
	o.MemTableBytes *= 8
	s := mustOpen(t, o)
	p := progress{checkpointed: 30, committed: 100}
	for n := range p.committed {
		must(t, crashWorkload.commitThrough(s, n+1))
		if n+1 == p.checkpointed {
			must(t, s.Checkpoint(nil))
		}
	}
	dir := copyDir(t, o.Dir)
	must(t, s.Close())
	return dir, p
}

// An invalid entry is damage if it was checkpointed. Otherwise lost pages explain it, even without a
// reboot.
func TestBrokenEntry(t *testing.T) {
	dir, p := oneMemtable(t)
	path, starts, _ := tail(t, dir)
	last, err := readCheckpoint(dir)
	must(t, err)
	beforeEnd := last.mems[0].End - 10 // in the commit marker of batch 30
	for _, c := range []struct {
		name    string
		at      int64
		alone   bool // no data follows it
		boot    string
		damaged bool
	}{
		{"killed, data behind it", starts[len(starts)/2] + 40, false, "boot-1", false},
		{"killed, durable, data behind it", beforeEnd, false, "boot-1", true},
		{"killed, durable, nothing behind it", beforeEnd, true, "boot-1", true},
		{"power cut, durable", beforeEnd, false, "boot-2", true},
		{"power cut, not durable", starts[len(starts)/2] + 40, false, "boot-2", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := testOptions(copyDir(t, dir))
			o.BootID = c.boot
			name := filepath.Join(o.Dir, filepath.Base(path))
			damageInPlace(t, name, c.at)
			if c.alone {
				must(t, os.Truncate(name, last.mems[0].End))
			}
			s, err := Open(o)
			var damage *DamagedError
			if errors.As(err, &damage) != c.damaged {
				t.Fatal(err)
			}
			if err == nil {
				if n, err := crashWorkload.check(s); n != p.checkpointed || err != nil {
					t.Error(n, err)
				}
				must(t, s.Close())
			}
		})
	}
}

// A torn write is truncated from the newest log, and in any other takes the store back to its
// checkpoint.
func TestTornTail(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, p := oneMemtable(t)
	path, starts, end := tail(t, dir)
	b, err := os.ReadFile(path)
	must(t, err)
	for name, zeroFrom := range map[string]int64{
		"before the end of the transaction": starts[len(starts)-1],
		"in its end":                        end - 3,
		"in an entry":                       starts[len(starts)-3] + 20,
		"between entries":                   starts[len(starts)-3],
		"start of an entry not written":     -starts[len(starts)-1],
	} {
		t.Run(name, func(t *testing.T) {
			to, torn := copyDir(t, dir), append([]byte(nil), b...)
			if zeroFrom < 0 {
				clear(torn[-zeroFrom : -zeroFrom+6])
			} else {
				clear(torn[zeroFrom:end])
			}
			must(t, os.WriteFile(filepath.Join(to, filepath.Base(path)), torn, 0o600))
			s := mustOpen(t, testOptions(to))
			if n, err := crashWorkload.check(s); err != nil || n < p.committed-1 || n < p.checkpointed {
				t.Error(n, p, err)
			}
			must(t, s.Close())

			to = copyDir(t, dir)
			must(t, os.WriteFile(filepath.Join(to, filepath.Base(path)), torn, 0o600))
			id := uint64(0)
			_, _ = fmt.Sscanf(filepath.Base(path), "%d.mem", &id)
			must(t, os.WriteFile(filepath.Join(to, badgerx.MemName(id+1)), make([]byte, 100), 0o600))
			s = mustOpen(t, testOptions(to))
			if n, err := crashWorkload.check(s); err != nil || n != p.checkpointed {
				t.Error("not the newest:", n, p, err)
			}
			must(t, s.Close())
		})
	}
}

// A MANIFEST record with a damaged length is distinguished from a torn write.
func TestManifestTail(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, p := runDir(t)
	path := filepath.Join(dir, badger.ManifestFilename)
	b, err := os.ReadFile(path)
	must(t, err)
	var starts []int
	for at := 8; at < len(b); at += 8 + int(binary.BigEndian.Uint32(b[at:])) {
		starts = append(starts, at)
	}
	last := starts[len(starts)-1]
	grown := append([]byte(nil), b...)
	binary.BigEndian.PutUint32(grown[last:], uint32(len(b)-last-8+1))
	torn := append(append([]byte(nil), b...), b[last:len(b)-1]...)
	var tables []byte // the concatenated records, which form a valid record
	for _, at := range starts {
		tables = append(tables, b[at+8:at+8+int(binary.BigEndian.Uint32(b[at:]))]...)
	}
	rewritten := binary.BigEndian.AppendUint32(append([]byte(nil), b[:8]...), uint32(len(tables)))
	rewritten = append(binary.BigEndian.AppendUint32(rewritten, crc32.Checksum(tables, castagnoli)), tables...)
	first := len(rewritten)
	rewritten = append(rewritten, b[last:len(b)-1]...)
	for name, c := range map[string]struct {
		content []byte
		ok      bool
		durable int64
	}{
		"rewritten, then cut short": {rewritten, true, int64(10 * len(b))},
		"length too large":          {grown, false, 0},
		"cut short":                 {torn, true, int64(len(b))},
		"cut where it was durable":  {b[:last+9], false, int64(len(b))},
		"cut between records":       {b[:last], false, int64(len(b))},
		"cut behind its head":       {b[:8], false, int64(len(b))},
		"rewritten, without tables": {rewritten[:first-1], false, int64(10 * len(b))},
	} {
		t.Run(name, func(t *testing.T) {
			to := copyDir(t, dir)
			last, err := readCheckpoint(to)
			must(t, err)
			last.manifest = c.durable
			must(t, writeCheckpoint(to, last))
			must(t, os.WriteFile(filepath.Join(to, badger.ManifestFilename), c.content, 0o600))
			s, err := Open(testOptions(to))
			if (err == nil) != c.ok {
				t.Fatal(err)
			}
			if err == nil {
				if n, err := crashWorkload.check(s); n < p.committed || err != nil {
					t.Error(n, p, err)
				}
				must(t, s.Close())
			}
		})
	}
}
