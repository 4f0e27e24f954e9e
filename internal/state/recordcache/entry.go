package recordcache

import (
	"bytes"
	"encoding/binary"
)

// entry is a block from the first byte of an entry. Integers are little endian:
//
//	stamp 8, hash 4, owner 4, size 2, key length 2, value length 2, flags 1, unused 1, key, value
//
// The size includes the header and is a multiple of alignBytes.
type entry []byte

const (
	headerBytes = 24
	alignBytes  = 16
	// entryBytesMax excludes only records with very long keys, because values above 1 KiB are not
	// part of their record, and a cached chunk has at most 7 KiB.
	entryBytesMax = 8 << 10
)

const (
	flagLive   = 1 << iota // the index points to the entry
	flagExists             // Record.Exists
	flagUsed               // read or overwritten since it was added or last spared by eviction
)

// name identifies an entry. The hash is not 0.
type name struct {
	hash, owner uint32
	key         []byte
}

func entrySize(n name, r Record) int {
	return (headerBytes + len(n.key) + len(r.Value) + alignBytes - 1) &^ (alignBytes - 1)
}

func (e entry) stamp() uint64      { return binary.LittleEndian.Uint64(e) }
func (e entry) hash() uint32       { return binary.LittleEndian.Uint32(e[8:]) }
func (e entry) size() int          { return int(binary.LittleEndian.Uint16(e[16:])) }
func (e entry) keyEnd() int        { return headerBytes + int(binary.LittleEndian.Uint16(e[18:])) }
func (e entry) has(flag byte) bool { return e[22]&flag != 0 }
func (e entry) set(flag byte)      { e[22] |= flag }
func (e entry) unset(flag byte)    { e[22] &^= flag }

func (e entry) is(n name) bool {
	return binary.LittleEndian.Uint32(e[12:]) == n.owner && bytes.Equal(e[headerBytes:e.keyEnd()], n.key)
}

// record returns a copy of the entry's record.
func (e entry) record() Record {
	if !e.has(flagExists) {
		return Record{}
	}
	return Record{bytes.Clone(e.value()), true}
}

func (e entry) value() []byte { return e[e.keyEnd():][:binary.LittleEndian.Uint16(e[20:])] }

// setName starts an entry of the given size.
func (e entry) setName(n name, size int) {
	binary.LittleEndian.PutUint32(e[8:], n.hash)
	binary.LittleEndian.PutUint32(e[12:], n.owner)
	binary.LittleEndian.PutUint16(e[16:], uint16(size))
	binary.LittleEndian.PutUint16(e[18:], uint16(len(n.key)))
	copy(e[headerBytes:], n.key)
}

// setRecord stores a record, which must fit, and resets the flags.
func (e entry) setRecord(r Record, stamp uint64) {
	binary.LittleEndian.PutUint64(e, stamp)
	binary.LittleEndian.PutUint16(e[20:], uint16(len(r.Value)))
	copy(e[e.keyEnd():], r.Value)
	if e[22] = flagLive; r.Exists {
		e.set(flagExists)
	}
}
