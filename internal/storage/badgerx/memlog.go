package badgerx

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"kahuna/internal/base/codec"
)

// Badger's format of a memtable log, a *.mem file (logFile.bootstrap, encodeEntry and iterate in
// memtable.go; header in structs.go):
//
//	file:  [key id 8][iv 12] entry... zeros
//	entry: [meta 1][user meta 1][key length, value length, expiry: uvarints][key][value][crc32c 4]
//
// The checksum is big endian and covers the rest of the entry. Keys end with ^version (8 bytes).
// The entries of a transaction have memTxn set and share a version. An entry with memFinTxn, whose
// value is the version in decimal, commits them.
const (
	memHeaderBytes         = 20
	memEntryHeaderMax      = 22
	memCRCBytes            = 4
	memTxn            byte = 1 << 6
	memFinTxn         byte = 1 << 7
	// memRecordMax is the size of the largest possible entry.
	memRecordMax = memEntryHeaderMax + KeyBytesMax + 8 + ValueThresholdMax + memCRCBytes
	memReadBytes = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// MemExtent describes the part of one memtable log that has been validated.
type MemExtent struct {
	ID    uint64
	End   int64  // offset after the last complete transaction
	First uint64 // version of the first transaction; 0 if there is none
}

// memStop describes where reading stopped.
type memStop struct {
	at     int64 // offset after the last valid entry
	inTxn  bool  // the preceding entries have no commit marker
	extent int64 // largest size of the invalid entry there; 0 at zeros or the end of the file
}

// advance reads from where the last call ended up to the first invalid entry or to limit. Badger
// may write to the file concurrently. Only I/O failures are errors.
func (m *MemExtent) advance(r io.ReaderAt, limit int64) (memStop, error) {
	m.End = max(m.End, memHeaderBytes)
	entries := newMemReader(r, m.End, limit)
	at, version := m.End, uint64(0)
	for {
		rec, extent, err := entries.next()
		if err != nil || rec == nil {
			return memStop{at: at, inTxn: version != 0, extent: extent}, err
		}
		stop := memStop{at: at, inTxn: version != 0, extent: rec.size}
		at += rec.size
		switch {
		case rec.meta&memTxn != 0:
			if version == 0 {
				version = rec.version()
			} else if version != rec.version() {
				return stop, nil
			}
			continue
		case rec.meta&memFinTxn != 0:
			if v, err := strconv.ParseUint(string(rec.value), 10, 64); err != nil || v != version {
				return stop, nil
			}
		default: // an entry outside a transaction, which Badger writes only in managed mode
			if version != 0 {
				return stop, nil
			}
			version = rec.version()
		}
		if m.First == 0 {
			m.First = version
		}
		m.End, version = at, 0
	}
}

// memRecord is one entry. Its slices are valid until the next one is read.
type memRecord struct {
	meta       byte
	key, value []byte
	size       int64
}

func (r *memRecord) version() uint64 {
	if len(r.key) < 8 {
		return math.MaxUint64
	}
	return math.MaxUint64 - binary.BigEndian.Uint64(r.key[len(r.key)-8:])
}

// memReader reads the entries of a log in order.
type memReader struct {
	in  *bufio.Reader
	rec memRecord
}

// newMemReader returns a reader of the bytes [from, limit).
func newMemReader(r io.ReaderAt, from, limit int64) *memReader {
	return &memReader{in: bufio.NewReaderSize(io.NewSectionReader(r, from, max(0, limit-from)), memReadBytes)}
}

// peek returns the next n bytes, or fewer at the end of the file.
func (r *memReader) peek(n int) ([]byte, error) {
	if n > r.in.Size() {
		r.in = bufio.NewReaderSize(r.in, memRecordMax)
	}
	b, err := r.in.Peek(n)
	if errors.Is(err, io.EOF) {
		return b, nil
	}
	return b, err
}

// next reads an entry. If there is no valid entry, it returns nil and the largest size that an invalid
// one could have.
func (r *memReader) next() (*memRecord, int64, error) {
	head, err := r.peek(memEntryHeaderMax)
	if err != nil || len(head) < 3 {
		return nil, 0, err
	}
	d := codec.NewDecoder(head[2:])
	klen := int(d.UintMax(KeyBytesMax + 8))
	vlen := int(d.UintMax(ValueThresholdMax))
	d.Uint() // the expiry
	switch {
	case !d.Bad() && len(bytes.TrimLeft(head, "\x00")) == 0: // the zeros after the last entry
		return nil, 0, nil
	case d.Bad() || klen == 0: // The start of the entry may not be written yet.
		return nil, memRecordMax, nil
	}
	hlen := len(head) - len(d.Rest())
	size := hlen + klen + vlen + memCRCBytes
	b, err := r.peek(size)
	if err != nil || len(b) < size {
		return nil, int64(size), err
	}
	body := b[:size-memCRCBytes]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[size-memCRCBytes:]) {
		return nil, int64(size), nil
	}
	r.rec = memRecord{meta: b[0], key: b[hlen : hlen+klen], value: body[hlen+klen:], size: int64(size)}
	_, err = r.in.Discard(size) // The bytes are buffered, so b stays valid.
	return &r.rec, 0, err
}

// lastData returns the offset after the last non-zero byte at or after from, or from if there is
// none.
func lastData(r io.ReaderAt, from, size int64) (int64, error) {
	end, buf := from, make([]byte, memReadBytes)
	for at := from; at < size; at += memReadBytes {
		n, err := r.ReadAt(buf[:min(int64(len(buf)), size-at)], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if data := bytes.TrimRight(buf[:n], "\x00"); len(data) > 0 {
			end = at + int64(len(data))
		}
	}
	return end, nil
}

// ReadMem continues reading a log that Badger is using. It returns false if the file is deleted or
// being deleted: Badger truncates a log before it removes it. If quiescent is set, no write is in
// progress, so the log must end with a complete transaction.
func ReadMem(dir string, m MemFile, log *MemExtent, quiescent bool) (there bool, err error) {
	f, err := os.Open(filepath.Join(dir, m.Name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	stop, err := log.advance(f, m.Size)
	if err != nil {
		return false, err
	}
	now, err := f.Stat()
	if err != nil {
		return false, err
	}
	if now.Size() < log.End {
		return false, nil
	}
	if quiescent && (stop.inTxn || stop.extent != 0) {
		return false, &DamagedError{File: m.Name, Offset: stop.at, Reason: "a committed transaction is incomplete in the memtable log"}
	}
	return true, nil
}

// ScanMem validates a memtable log up to limit and returns its valid part.
func ScanMem(dir string, m MemFile, limit int64) (MemExtent, error) {
	f, err := os.Open(filepath.Join(dir, m.Name))
	if err != nil {
		return MemExtent{}, err
	}
	defer f.Close()
	if err := checkMemHeader(f, m.Name); err != nil {
		return MemExtent{}, err
	}
	log := MemExtent{ID: m.ID}
	_, err = log.advance(f, min(limit, m.Size))
	return log, err
}

// CheckMem validates a whole memtable log, which must consist of valid entries followed by zeros.
// The newest log may end with an incomplete transaction and one torn entry.
func CheckMem(dir string, m MemFile, newest bool) (MemExtent, error) {
	f, err := os.Open(filepath.Join(dir, m.Name))
	if err != nil {
		return MemExtent{}, err
	}
	defer f.Close()
	if m.Size >= memHeaderBytes || !newest {
		if err := checkMemHeader(f, m.Name); err != nil {
			return MemExtent{}, err
		}
	}
	log := MemExtent{ID: m.ID}
	stop, err := log.advance(f, m.Size)
	if err != nil {
		return MemExtent{}, err
	}
	data, err := lastData(f, stop.at, m.Size)
	if err != nil {
		return MemExtent{}, err
	}
	allowed := stop.at
	if newest {
		allowed += cmp.Or(stop.extent, memRecordMax) // a torn entry may lack its start
	}
	if data > allowed {
		return MemExtent{}, &DamagedError{File: m.Name, Offset: stop.at, Reason: "an invalid entry is followed by more data"}
	}
	if stop.inTxn && !newest {
		return MemExtent{}, &DamagedError{File: m.Name, Offset: stop.at, Reason: "a transaction has no commit marker"}
	}
	return log, nil
}

// checkMemHeader verifies that the log is not encrypted, in which case the rest of the header is
// unused.
func checkMemHeader(f *os.File, name string) error {
	var head [memHeaderBytes]byte
	if _, err := f.ReadAt(head[:], 0); err != nil {
		return readError(name, fmt.Errorf("cannot read the header: %w", err))
	}
	if binary.BigEndian.Uint64(head[:8]) != 0 {
		return &DamagedError{File: name, Reason: "the header names an encryption key"}
	}
	return nil
}
