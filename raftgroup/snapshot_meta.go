package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/codec"
	"kahuna/internal/base/fs/fsync"
)

// snapshotMeta states that every command up to index is in the durable state, and records the
// configuration at that index. Its encoding is little endian:
//
//	"KMRK" version(1) length(4) | body | crc32c(4)
//	body: index(8) term(8) configuration index(8) durable(8) configuration
//
// The length is that of the body. The checksum covers everything before it.
type snapshotMeta struct {
	index, term        uint64
	configurationIndex uint64
	// durable is the result of StateMachine.Durable. After a restart the applied index must be at
	// least this.
	durable       uint64
	configuration raft.Configuration
}

const (
	metaMagic       = "KMRK"
	metaVersion     = 1
	metaFixedBytes  = 4 * 8
	metaHeaderBytes = len(metaMagic) + 1 + 4
	metaMaxBytes    = 1 << 20
)

func (m *snapshotMeta) encode() []byte {
	configuration := raft.EncodeConfiguration(m.configuration)
	b := append(make([]byte, 0, 128+len(configuration)), metaMagic...)
	b = binary.LittleEndian.AppendUint32(append(b, metaVersion), uint32(metaFixedBytes+len(configuration)))
	for _, n := range []uint64{m.index, m.term, m.configurationIndex, m.durable} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = append(b, configuration...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSnapshotMeta decodes metadata from the start of b and returns its encoded length.
func decodeSnapshotMeta(b []byte) (m *snapshotMeta, n int, err error) {
	d := codec.NewDecoder(b)
	magic, version, length := d.Take(len(metaMagic)), d.Byte(), d.Fixed32()
	if string(magic) != metaMagic {
		return nil, 0, fmt.Errorf("%w: bad magic in snapshot metadata", ErrCorrupt)
	}
	body, sum := d.Take(int(length)), d.Fixed32()
	if d.Bad() || length < metaFixedBytes || length > metaMaxBytes {
		return nil, 0, fmt.Errorf("%w: truncated snapshot metadata", ErrCorrupt)
	}
	end := metaHeaderBytes + len(body)
	if crc32.Checksum(b[:end], castagnoli) != sum {
		return nil, 0, fmt.Errorf("%w: checksum mismatch in snapshot metadata", ErrCorrupt)
	}
	if version != metaVersion {
		return nil, 0, fmt.Errorf("snapshot metadata has format version %d, but this build supports %d; use a newer build",
			version, metaVersion)
	}
	d = codec.NewDecoder(body)
	m = &snapshotMeta{index: d.Fixed64(), term: d.Fixed64(), configurationIndex: d.Fixed64(), durable: d.Fixed64()}
	m.configuration = raft.DecodeConfiguration(d.Rest())
	return m, end + 4, nil
}

func (m *snapshotMeta) id() string { return fmt.Sprintf("%d-%d", m.term, m.index) }

func (m *snapshotMeta) meta() *raft.SnapshotMeta {
	return &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: m.id(), Index: m.index, Term: m.term,
		Configuration: m.configuration, ConfigurationIndex: m.configurationIndex}
}

// readSnapshotMeta returns nil if the file does not exist.
func readSnapshotMeta(path string) (*snapshotMeta, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	m, n, err := decodeSnapshotMeta(b)
	if err == nil && n != len(b) {
		err = fmt.Errorf("%w: trailing bytes after snapshot metadata", ErrCorrupt)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

// remove durably removes a file. A missing file is not an error.
func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsync.Sync(filepath.Dir(path))
}
