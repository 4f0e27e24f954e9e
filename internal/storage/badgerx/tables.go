package badgerx

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"kahuna/internal/base/async/taskgroup"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// ReadManifest returns the tables that MANIFEST lists and the file's valid length. durable is its
// length at the last checkpoint, and clean is set after a clean shutdown. Badger would drop a
// record with a damaged length field as a torn write; ReadManifest reports it as damage.
func ReadManifest(dir string, durable int64, clean bool) (ids []uint64, end int64, err error) {
	damage := func(at int64, reason string) error {
		return &DamagedError{File: badger.ManifestFilename, Offset: at, Reason: reason}
	}
	path := filepath.Join(dir, badger.ManifestFilename)
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	all, err := os.ReadFile(path)
	if err != nil {
		return nil, 0, err
	}
	manifest, end, err := badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir).WithLogger(nil))
	if err != nil {
		// Badger reports a failed read of the header as a wrong header.
		if strings.Contains(err.Error(), "bad magic") && len(all) >= manifestHeaderBytes && bytes.HasPrefix(all, []byte("Bdgr")) {
			return nil, 0, fmt.Errorf("storage: cannot read the header of %s; check the disk and start again", path)
		}
		return nil, 0, readError(badger.ManifestFilename, err)
	}
	// the file may have been cut between two records
	if end < durable && (clean || !rewritten(all[:end], durable)) {
		return nil, 0, damage(end, fmt.Sprintf("valid data ends before the checkpointed length of %d bytes", durable))
	}
	if tail := all[end:]; len(tail) > 0 && (clean || wholeRecord(tail)) {
		return nil, 0, damage(end, "invalid record")
	}
	return slices.Collect(maps.Keys(manifest.Tables)), end, nil
}

// Level0AfterReplay returns the number of tables that level 0 has once Badger has flushed the memtable logs in dir.
func Level0AfterReplay(dir string) (tables int, err error) {
	mems, _, err := ListFiles(dir)
	if err != nil || len(mems) == 0 {
		return 0, err
	}
	f, err := os.Open(filepath.Join(dir, badger.ManifestFilename))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	manifest, _, err := badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir).WithLogger(nil))
	if err != nil {
		return 0, readError(badger.ManifestFilename, err)
	}
	for _, t := range manifest.Tables {
		if t.Level == 0 {
			tables++
		}
	}
	return tables + len(mems), nil
}

// rewritten reports whether the valid part b belongs to a newer MANIFEST than the checkpointed one.
// Badger rewrites the file to about a tenth of its size when most records concern deleted tables. A
// rewritten file starts with a record of all tables, synced before the rename, whereas a store's
// first MANIFEST starts with an empty record. A truncated remainder of an earlier rewrite looks the
// same, but lists deleted tables and so fails verification.
func rewritten(b []byte, durable int64) bool {
	return int64(len(b)) < durable/2 && len(b) >= 12 && binary.BigEndian.Uint32(b[8:]) > 0
}

// wholeRecord reports whether b is a complete MANIFEST record, [length 4][crc32c 4][content],
// ignoring its length field.
func wholeRecord(b []byte) bool {
	return len(b) > 8 && crc32.Checksum(b[8:], castagnoli) == binary.BigEndian.Uint32(b[4:])
}

// VerifyTables checks all checksums of the given tables and returns their largest version. Badger
// would do this in its own goroutines, where damage causes a panic that the caller cannot recover.
func VerifyTables(dir string, ids []uint64) (maxVersion uint64, first error) {
	var mu sync.Mutex
	taskgroup.Each(ids, runtime.GOMAXPROCS(0), func(id uint64) {
		version, err := verifyTable(dir, id)
		mu.Lock()
		defer mu.Unlock()
		maxVersion = max(maxVersion, version)
		first = cmp.Or(first, err)
	})
	return maxVersion, first
}

// verifyTable checks the index and every block of one table.
func verifyTable(dir string, id uint64) (maxVersion uint64, err error) {
	t, err := MapTable(table.NewFilename(id, dir))
	if err != nil {
		return 0, err
	}
	defer t.Unmap()
	return t.verify()
}
