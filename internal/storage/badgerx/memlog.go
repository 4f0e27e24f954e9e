package badgerx

import (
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

// MemLog is the progress of reading and validating one memtable log.
type MemLog struct {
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
func (m *MemLog) advance(r io.ReaderAt, limit int64) (memStop, error) {
	w := window{r: r, limit: limit}
	if m.End == 0 {
		m.End = memHeaderBytes
	}
	at, version := m.End, uint64(0)
	for {
		rec, extent, err := w.record(at)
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

// window is a read buffer over a file.
type window struct {
	r     io.ReaderAt
	limit int64 // offset at which reading ends
	buf   []byte
	at    int64 // file offset of buf[0]
	rec   memRecord
}

// bytes returns n bytes at an offset, or fewer at the end of the file.
func (w *window) bytes(at int64, n int) ([]byte, error) {
	if have := w.at + int64(len(w.buf)); at < w.at || at+int64(n) > have {
		if err := w.load(at, n); err != nil {
			return nil, err
		}
	}
	b := w.buf[at-w.at:]
	return b[:min(n, len(b))], nil
}

func (w *window) load(at int64, n int) error {
	size := min(int64(max(n, memReadBytes)), max(0, w.limit-at))
	if int64(cap(w.buf)) < size {
		w.buf = make([]byte, size)
	}
	got, err := w.r.ReadAt(w.buf[:size], at)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	w.buf, w.at = w.buf[:got], at
	return nil
}

// record reads the entry at an offset. If there is no valid entry, it returns nil and the largest
// size that an invalid one could have.
func (w *window) record(at int64) (*memRecord, int64, error) {
	head, err := w.bytes(at, memEntryHeaderMax)
	if err != nil || len(head) < 3 {
		return nil, 0, err
	}
	klen, vlen, hlen := memLengths(head)
	if hlen == 0 {
		return nil, memRecordMax, nil
	}
	if klen == 0 {
		return nil, w.emptyExtent(head), nil
	}
	size := hlen + klen + vlen + memCRCBytes
	b, err := w.bytes(at, size)
	if err != nil || len(b) < size {
		return nil, int64(size), err
	}
	body := b[:size-memCRCBytes]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[size-memCRCBytes:]) {
		return nil, int64(size), nil
	}
	w.rec = memRecord{meta: b[0], key: b[hlen : hlen+klen], value: b[hlen+klen : size-memCRCBytes], size: int64(size)}
	return &w.rec, 0, nil
}

// emptyExtent distinguishes the zeros after the last entry from an entry whose start was not
// written yet.
func (w *window) emptyExtent(head []byte) int64 {
	if len(bytes.Trim(head, "\x00")) == 0 {
		return 0
	}
	return memRecordMax
}

// memLengths decodes an entry header. hlen is 0 if the header is invalid.
func memLengths(head []byte) (klen, vlen, hlen int) {
	at := 2
	var nums [3]uint64
	for i := range nums {
		v, n := binary.Uvarint(head[at:])
		if n <= 0 {
			return 0, 0, 0
		}
		nums[i], at = v, at+n
	}
	if nums[0] > KeyBytesMax+8 || nums[1] > ValueThresholdMax {
		return 0, 0, 0
	}
	return int(nums[0]), int(nums[1]), at
}

// lastData returns the offset after the last non-zero byte at or after from, or from if there is
// none.
func lastData(r io.ReaderAt, from, size int64) (int64, error) {
	end, buf := from, make([]byte, memReadBytes)
	for at := from; at < size; {
		n, err := r.ReadAt(buf[:min(int64(len(buf)), size-at)], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if n == 0 {
			return end, nil
		}
		if data := bytes.TrimRight(buf[:n], "\x00"); len(data) > 0 {
			end = at + int64(len(data))
		}
		at += int64(n)
	}
	return end, nil
}

// MemExtent describes the valid part of one memtable log.
type MemExtent struct {
	ID    uint64
	End   int64  // offset after the last complete transaction
	First uint64 // version of the first transaction; 0 if there is none
}

// ReadMem continues reading a log that Badger is using. It returns false if the file is deleted or
// being deleted: Badger truncates a log before it removes it. If quiescent is set, no write is in
// progress, so the log must end with a complete transaction.
func ReadMem(path string, m MemFile, log *MemLog, quiescent bool) (there bool, err error) {
	f, err := os.Open(path)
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
	var log MemLog
	if _, err := log.advance(f, min(limit, m.Size)); err != nil {
		return MemExtent{}, err
	}
	return MemExtent{ID: m.ID, End: log.End, First: log.First}, nil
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
	var log MemLog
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
	return MemExtent{ID: m.ID, End: log.End, First: log.First}, nil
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
