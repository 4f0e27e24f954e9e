package storage

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/storage/badgerx"
)

// The store's own files. All other files in the directory are Badger's, history files or value files.
const (
	formatFile     = "FORMAT"
	checkpointFile = "CHECKPOINT"
	damagedFile    = "DAMAGED"
	deadSpansFile  = "DEAD-SPANS"
	liveIndexFile  = "LIVE-INDEX"
	lockFile       = "STORE-LOCK"
)

// A store has baseFormat until it first writes the catalog of the history files. Its first flush at cluster version 11 raises it
// to valueFormat, which adds value files and packs.
const (
	baseFormat    = 2
	historyFormat = 3
	valueFormat   = 4
	newestFormat  = valueFormat
)

// checkpoint is the content of the CHECKPOINT file: how much of the store is durable.
type checkpoint struct {
	boot     string // kernel boot ID when it was written
	clean    bool   // the store was closed, so all data is in tables
	manifest int64  // durable length of MANIFEST
	mems     []badgerx.MemExtent
}

// findExtent returns the extent of a memtable log, which is empty if it is not listed.
func findExtent(mems []badgerx.MemExtent, id uint64) (badgerx.MemExtent, bool) {
	for _, m := range mems {
		if m.ID == id {
			return m, true
		}
	}
	return badgerx.MemExtent{ID: id}, false
}

func (c *checkpoint) encode() []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "checkpoint 1\nboot %q\nclean %t\nmanifest %d\n", c.boot, c.clean, c.manifest)
	for _, m := range c.mems {
		fmt.Fprintf(&b, "mem %d %d %d\n", m.ID, m.End, m.First)
	}
	fmt.Fprintf(&b, "crc %08x\n", crc32.Checksum(b.Bytes(), castagnoli))
	return b.Bytes()
}

func decodeCheckpoint(b []byte) (*checkpoint, error) {
	bad := &DamagedError{File: checkpointFile, Reason: "invalid content or checksum"}
	i := bytes.LastIndex(b, []byte("crc "))
	if i < 0 || string(b[i:]) != fmt.Sprintf("crc %08x\n", crc32.Checksum(b[:i], castagnoli)) {
		return nil, bad
	}
	c, r := new(checkpoint), bytes.NewReader(b[:i])
	if _, err := fmt.Fscanf(r, "checkpoint 1\nboot %q\nclean %t\nmanifest %d\n", &c.boot, &c.clean, &c.manifest); err != nil {
		return nil, bad
	}
	for r.Len() > 0 {
		var m badgerx.MemExtent
		if _, err := fmt.Fscanf(r, "mem %d %d %d\n", &m.ID, &m.End, &m.First); err != nil {
			return nil, bad
		}
		c.mems = append(c.mems, m)
	}
	return c, nil
}

// readCheckpoint returns nil if the file does not exist.
func readCheckpoint(dir string) (*checkpoint, error) {
	b, err := os.ReadFile(filepath.Join(dir, checkpointFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return decodeCheckpoint(b)
}

// readFormat returns the number in the FORMAT file, or 0 if the file does not exist.
func readFormat(dir string) (int, error) {
	b, err := os.ReadFile(filepath.Join(dir, formatFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	var found int
	if _, err := fmt.Sscanf(string(b), "store-format %d\n", &found); err != nil || found < 1 {
		return 0, &DamagedError{File: formatFile, Reason: "invalid format number"}
	}
	if found > newestFormat {
		return found, ErrNewerFormat{Found: found, Known: newestFormat}
	}
	return found, nil
}

func writeFormat(dir string, format int) error {
	return fsync.WriteFile(filepath.Join(dir, formatFile), fmt.Appendf(nil, "store-format %d\n", format))
}

// readDamaged returns the damage that an earlier process recorded, if any.
func readDamaged(dir string) error {
	b, err := os.ReadFile(filepath.Join(dir, damagedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return &DamagedError{Reason: "detected before the last restart: " + strings.TrimSpace(string(b))}
}

// bootID returns the kernel's boot ID. If that is unavailable it returns "", and every crash is
// then treated as a power failure.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
