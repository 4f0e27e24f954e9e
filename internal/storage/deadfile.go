package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// A clean Close saves the dead spans in a file, so that the first scans after a restart can skip:
//
//	[format][Badger version], then for each span [lo][hi][newest][rows][holes][hole]..., [CRC-32C 4]
//
// The spans hold for the store as of that Badger version. Every transaction raises the version
// (see the witness key in doc.go), so Open ignores the file after any later write, including one by
// a build that does not know the file. The file is only a cache, and is not synced.

const deadFileFormat = 1

// encode returns the content of the file.
func (l deadList) encode(version uint64) []byte {
	b := codec.AppendUint(nil, deadFileFormat, version)
	for _, s := range l {
		if s.broken || !hasTombstones(s.lo) { // Release 1.6.0 would keep the other spans without adding their holes.
			continue
		}
		b = codec.AppendBytes(codec.AppendBytes(b, s.lo), s.hi)
		b = codec.AppendUint(b, uint64(s.newest), uint64(s.rows), uint64(len(s.holes)))
		for _, key := range s.holes {
			b = codec.AppendBytes(b, key)
		}
	}
	return appendChecksum(b)
}

func appendChecksum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// cutChecksum returns the argument of appendChecksum, or nil if b is damaged.
func cutChecksum(b []byte) []byte {
	end := len(b) - crc32.Size
	if end < 0 || binary.LittleEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return nil
	}
	return b[:end]
}

// decodeDeadList returns nil if the content is damaged or belongs to another version.
func decodeDeadList(b []byte, version uint64) (l deadList) {
	d := codec.NewDecoder(cutChecksum(b))
	if d.Uint() != deadFileFormat || d.Uint() != version {
		return nil
	}
	for d.More() {
		s := &deadSpan{lo: bytes.Clone(d.Bytes()), hi: bytes.Clone(d.Bytes()), newest: op.Timestamp(d.Uint()), rows: float64(d.Uint())}
		for range d.Len() {
			key := bytes.Clone(d.Bytes())
			s.holes, s.holeBytes = append(s.holes, key), s.holeBytes+len(key)+deadHoleBytes
		}
		l = append(l, s)
	}
	if d.Bad() {
		return nil
	}
	return l
}

// save writes the file. All commits must have ended and be durable at the Badger version.
func (d *DeadSpans) save(version uint64) {
	list := d.current()
	if len(list) == 0 {
		return
	}
	if err := os.WriteFile(filepath.Join(d.store.dir, deadSpansFile), list.encode(version), 0o600); err != nil {
		d.store.fatal.log.Warn().Err(err).Msg("failed to save the dead spans; scans may be slow for a moment after the next start")
	}
}

// load reads and removes the file. It must precede all commits.
func (d *DeadSpans) load(version uint64) {
	path := filepath.Join(d.store.dir, deadSpansFile)
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.Remove(path)
	}
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.setList(decodeDeadList(b, version))
	} else if !errors.Is(err, fs.ErrNotExist) {
		d.store.fatal.log.Warn().Err(err).Msg("failed to load the dead spans; scans may be slow for a moment")
	}
}
