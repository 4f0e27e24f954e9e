package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

const (
	formatVersion      = 1
	segmentHeaderBytes = 64
	frameHeaderBytes   = 36
	watermarkBytes     = 64
	sectorBytes        = 512 // the unit that a disk writes atomically
)

var (
	castagnoli     = crc32.MakeTable(crc32.Castagnoli)
	segmentMagic   = [8]byte{'R', 'A', 'F', 'T', 'S', 'E', 'G', 0xa1}
	watermarkMagic = [8]byte{'R', 'A', 'F', 'T', 'M', 'R', 'K', 0xa2}
	frameMagic     = [4]byte{0xf7, 'B', 'T', 0xa3}

	le = binary.LittleEndian
)

// seal completes the 64-byte layout that the segment header and the watermark share: magic (8),
// version (4), fields, and a checksum of the rest in the last 4 bytes. Magic, version and checksum
// keep their offsets in all future formats.
func seal(b []byte, magic [8]byte) {
	copy(b, magic[:])
	le.PutUint32(b[8:], formatVersion)
	le.PutUint32(b[60:], crc32.Checksum(b[:60], castagnoli))
}

func unseal(b []byte, magic [8]byte) error {
	switch {
	case len(b) < 64:
		return errors.New("truncated header")
	case !bytes.Equal(b[:8], magic[:]):
		return errors.New("bad magic")
	case le.Uint32(b[60:]) != crc32.Checksum(b[:60], castagnoli):
		return errors.New("bad header checksum")
	}
	return checkVersion(le.Uint32(b[8:]))
}

func checkVersion(v uint32) error {
	if v > formatVersion {
		return fmt.Errorf("%w: version %d, but this build supports %d; use a newer build", ErrNewerFormat, v, formatVersion)
	}
	if v == 0 {
		return errors.New("version 0")
	}
	return nil
}

// segmentHeader begins a segment.
type segmentHeader struct {
	number uint64
	salt   uint64 // random; seeds the frame checksums
	size   uint64 // file size; a shorter file is corrupt
}

func (h segmentHeader) encode() []byte {
	b := make([]byte, segmentHeaderBytes)
	le.PutUint64(b[16:], h.number)
	le.PutUint64(b[24:], h.salt)
	le.PutUint64(b[32:], h.size)
	seal(b, segmentMagic)
	return b
}

func decodeSegmentHeader(b []byte) (segmentHeader, error) {
	if err := unseal(b, segmentMagic); err != nil {
		return segmentHeader{}, err
	}
	return segmentHeader{number: le.Uint64(b[16:]), salt: le.Uint64(b[24:]), size: le.Uint64(b[32:])}, nil
}

// seed returns the initial value of the segment's frame checksums, which makes a frame valid only
// in its own segment.
func (h segmentHeader) seed() uint32 {
	var b [16]byte
	le.PutUint64(b[:], h.number)
	le.PutUint64(b[8:], h.salt)
	return crc32.Checksum(b[:], castagnoli)
}

// frame is the header of a batch.
type frame struct {
	seq     uint64 // increases and is never reused
	prev    uint64 // sequence of the previous batch
	body    uint32 // bytes of records that follow
	records uint32
}

// put encodes h into the first frameHeaderBytes of b.
func (h frame) put(b []byte, seed uint32) {
	copy(b, frameMagic[:])
	le.PutUint32(b[4:], formatVersion)
	le.PutUint64(b[8:], h.seq)
	le.PutUint64(b[16:], h.prev)
	le.PutUint32(b[24:], h.body)
	le.PutUint32(b[28:], h.records)
	le.PutUint32(b[32:], crc32.Update(seed, castagnoli, b[:32]))
}

// decodeFrame decodes the frame header at the start of b. It does not read the body.
func decodeFrame(b []byte, seed uint32) (frame, error) {
	switch {
	case len(b) < frameHeaderBytes:
		return frame{}, errors.New("truncated frame header")
	case !bytes.Equal(b[:4], frameMagic[:]):
		return frame{}, errors.New("bad frame magic")
	case le.Uint32(b[32:]) != crc32.Update(seed, castagnoli, b[:32]):
		return frame{}, errors.New("bad frame header checksum")
	}
	h := frame{seq: le.Uint64(b[8:]), prev: le.Uint64(b[16:]), body: le.Uint32(b[24:]), records: le.Uint32(b[28:])}
	return h, checkVersion(le.Uint32(b[4:]))
}

// decodeBody verifies all checksums of a frame's body and then calls visit with each record and its
// offset in the body. Unless the body is exactly h.records valid records, it returns an error
// without calling visit.
func decodeBody(h frame, body []byte, visit func(off int, r record) error) error {
	if uint64(h.body) > uint64(len(body)) {
		return errors.New("truncated frame body")
	}
	body = body[:h.body]
	var records []record
	for len(body) > 0 {
		r, err := decodeRecord(body)
		if err != nil {
			return err
		}
		records = append(records, r)
		body = body[r.size():]
	}
	if len(records) != int(h.records) {
		return fmt.Errorf("found %d records, expected %d", len(records), h.records)
	}
	off := 0
	for _, r := range records {
		if err := visit(off, r); err != nil {
			return err
		}
		off += r.size()
	}
	return nil
}
