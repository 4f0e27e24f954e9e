package kvfile

import (
	"crypto/sha256"
	"encoding/binary"
	"io"
)

// An entry of a nameLog is the digest of a name, and the position of its record.
const (
	digestBytes = 16
	entryBytes  = digestBytes + 8
)

// namesInMemory is the number of names that a nameLog compares at once.
const namesInMemory = 250_000

// nameLog finds a repeated name in linear time and with little memory, whatever the order of the names.
type nameLog struct{ entries spool }

// add records a name that consists of parts.
func (l *nameLog) add(at Position, parts ...string) error {
	name := make([]byte, 0, 256)
	for _, part := range parts {
		name = append(binary.AppendUvarint(name, uint64(len(part))), part...)
	}
	digest := sha256.Sum256(name)
	return l.entries.write(binary.BigEndian.AppendUint64(digest[:digestBytes], uint64(at)))
}

// findRepeat returns the positions of two equal names, or nil. It divides the entries by their digests into groups of
// about groupSize, so that equal names are in the same group.
func (l *nameLog) findRepeat(groupSize int64) ([]Position, error) {
	groups := make([]spool, l.entries.size/entryBytes/groupSize+1)
	if len(groups) == 1 {
		return repeatIn(&l.entries)
	}
	for i := range groups {
		defer groups[i].close()
	}
	err := eachEntry(&l.entries, func(entry []byte) error {
		return groups[binary.BigEndian.Uint64(entry)%uint64(len(groups))].write(entry)
	})
	if err != nil {
		return nil, err
	}
	for i := range groups {
		if repeat, err := repeatIn(&groups[i]); repeat != nil || err != nil {
			return repeat, err
		}
	}
	return nil, nil
}

func repeatIn(entries *spool) (repeat []Position, err error) {
	seen := map[[digestBytes]byte]Position{}
	err = eachEntry(entries, func(entry []byte) error {
		digest, at := [digestBytes]byte(entry), Position(binary.BigEndian.Uint64(entry[digestBytes:]))
		if first, found := seen[digest]; found && repeat == nil {
			repeat = []Position{first, at}
		}
		seen[digest] = at
		return nil
	})
	return repeat, err
}

func eachEntry(entries *spool, each func(entry []byte) error) error {
	in, entry := entries.readFrom(0), make([]byte, entryBytes)
	for range entries.size / entryBytes {
		if _, err := io.ReadFull(in, entry); err != nil {
			return &StorageError{err}
		}
		if err := each(entry); err != nil {
			return err
		}
	}
	return nil
}
