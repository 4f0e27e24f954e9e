// Package archive defines the format of backup files.
//
// A file is a magic line followed by frames. A frame is a big-endian 4-byte length, a CRC-32C, and
// the content, whose first byte is the frame type. The first frame is the Header and the last is a
// trailer, so a truncated file is detected.
//
// Release 1.0.0 wrote format 1, and no release wrote format 2. Format 3 adds:
//
//   - Each frame after the header is compressed on its own with Zstandard, so neither writing nor
//     reading needs more memory than one frame.
//   - The checksum starts from the frame's number, which detects reordered frames.
//   - An incremental backup holds every version with its timestamp (frameVersions).
//   - Optionally, each compressed frame is sealed with AES-256-GCM. The file's key is derived with
//     HKDF-SHA256 from the secret and a random salt. The nonce is the frame's number, and the
//     additional data are the header and the frame type. The header is readable without the secret,
//     but no frame can be changed, moved or dropped unnoticed.
package archive

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"kahuna/internal/op"
)

const (
	magicPrefix = "kahuna backup "
	magicV1     = magicPrefix + "1\n"
	magic       = magicPrefix + "3\n"

	frameHead     = 8
	frameBytesMax = 64 << 20
	saltBytes     = 32
)

// Frame types. The values are stored, so they must not change.
const (
	frameHeader   byte = 1 // A Header as JSON.
	frameRows     byte = 2 // A sequence of op.Row.
	frameMeta     byte = 3 // A MetaEntry as JSON.
	frameEnd      byte = 4 // A trailer as JSON.
	frameVersions byte = 5 // A sequence of op.RowVersion.
)

// ErrFile reports that a backup file is invalid or cannot be read or written.
var ErrFile = errors.New("backup file")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is the first frame of a backup.
type Header struct {
	ID        op.Timestamp `json:"id"`              // The timestamp of the snapshot.
	Since     op.Timestamp `json:"since,omitempty"` // The base of an incremental backup, or 0.
	Cluster   string       `json:"cluster"`
	WallMilli int64        `json:"wall-ms"` // The node's wall clock then, in Unix milliseconds.
	// ClusterVersion is the version of the backed-up cluster, or 0 if release 1.1.0 or an earlier one wrote the file.
	ClusterVersion op.ClusterVersion `json:"cluster-version,omitempty"`
	// Versions is set if the file holds every version in (Since, ID], and not only the last.
	Versions bool `json:"versions,omitempty"`
	// Salt and KeyCheck are set in an encrypted file. KeyCheck is derived like the file's key, and
	// distinguishes a wrong secret from a modified file.
	Salt     []byte `json:"salt,omitempty"`
	KeyCheck []byte `json:"key-check,omitempty"`
}

// Encrypted reports whether the file is encrypted.
func (h *Header) Encrypted() bool { return len(h.Salt) > 0 }

// MetaEntry is an entry of the meta store.
type MetaEntry struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

// MetaSelector returns the entries that a backup holds. list returns the stored entries whose keys have a prefix.
type MetaSelector func(list func(prefix string) ([]MetaEntry, error)) ([]MetaEntry, error)

type trailer struct {
	Names int64 `json:"names"` // The number of rows in the file.
}

// sealer encrypts and decrypts the frames of one file.
type sealer struct {
	aead   cipher.AEAD
	header []byte // The content of the header frame.
}

// newSealer derives the key of a file, and returns it with the value of Header.KeyCheck.
func newSealer(secret string, salt []byte) (s *sealer, check []byte, err error) {
	const keyBytes, checkBytes = 32, 8
	derived, err := hkdf.Key(sha256.New, []byte(secret), salt, magic, keyBytes+checkBytes)
	if err != nil {
		return nil, nil, err
	}
	block, err := aes.NewCipher(derived[:keyBytes])
	if err != nil {
		return nil, nil, err
	}
	aead, err := cipher.NewGCM(block)
	return &sealer{aead: aead}, derived[keyBytes:], err
}

func (s *sealer) inputs(number uint64, kind byte) (nonce, additional []byte) {
	return binary.BigEndian.AppendUint64(make([]byte, 4), number), append(slices.Clip(s.header), kind)
}

// seal encrypts content in place.
func (s *sealer) seal(number uint64, kind byte, content []byte) []byte {
	nonce, additional := s.inputs(number, kind)
	return s.aead.Seal(content[:0], nonce, content, additional)
}

// open decrypts content in place.
func (s *sealer) open(number uint64, kind byte, content []byte) ([]byte, error) {
	nonce, additional := s.inputs(number, kind)
	return s.aead.Open(content[:0], nonce, content, additional)
}

// FormatTime returns the time of a timestamp in RFC 3339 format, in UTC and with milliseconds.
func FormatTime(ts op.Timestamp) string {
	return time.UnixMilli(ts.UnixMilli()).UTC().Format("2006-01-02T15:04:05.000Z")
}
