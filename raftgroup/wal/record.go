package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// kind is the type of a record. The values are stored on disk and must never change.
type kind byte

const (
	kindEntry        kind = 1 // a new Raft log entry
	kindCopy         kind = 2 // an existing entry, copied by the collector
	kindDeletePrefix kind = 3 // deletes all entries at or below an index
	kindDeleteSuffix kind = 4 // deletes all entries at or above an index
	kindSet          kind = 5 // a key of the stable store
	kindRemove       kind = 6 // removes the group's entries and keys
)

// urgent reports whether the kind may use the reserve on a full disk. Raft cannot continue without
// storing its term and vote, and deletions free space.
func (k kind) urgent() bool { return k != kindEntry && k != kindCopy }

const (
	recordHeaderBytes = 13 // checksum 4, payload length 4, kind 1, group 4
	// The entry header is index 8, term 8, type 1, append time 8 s + 4 ns, data length 4. Data and
	// extensions follow.
	entryHeaderBytes = 33
)

type record struct {
	kind    kind
	group   uint32
	payload []byte
}

func (r record) size() int { return recordHeaderBytes + len(r.payload) }

// decodeRecord decodes the record at the start of b. Its payload aliases b.
func decodeRecord(b []byte) (record, error) {
	if len(b) < recordHeaderBytes {
		return record{}, errors.New("truncated record header")
	}
	n := uint64(le.Uint32(b[4:]))
	if n > uint64(len(b)-recordHeaderBytes) {
		return record{}, errors.New("truncated record")
	}
	end := recordHeaderBytes + int(n)
	if le.Uint32(b) != crc32.Checksum(b[4:end], castagnoli) {
		return record{}, errors.New("bad record checksum")
	}
	r := record{kind: kind(b[8]), group: le.Uint32(b[9:]), payload: b[recordHeaderBytes:end]}
	if r.kind < kindEntry || r.kind > kindRemove {
		return record{}, fmt.Errorf("unknown record kind %d", r.kind)
	}
	return r, nil
}

// openRecord appends a record header. Everything appended until closeRecord is the payload.
func openRecord(b []byte, k kind, group uint32) []byte {
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0, byte(k))
	return le.AppendUint32(b, group)
}

func closeRecord(b []byte, start int) {
	le.PutUint32(b[start+4:], uint32(len(b)-start-recordHeaderBytes))
	le.PutUint32(b[start:], crc32.Checksum(b[start+4:], castagnoli))
}

// entryBytes returns the size of an entry's record.
func entryBytes(e *raft.Log) int {
	return recordHeaderBytes + entryHeaderBytes + len(e.Data) + len(e.Extensions)
}

func appendEntry(b []byte, k kind, group uint32, e *raft.Log) []byte {
	start := len(b)
	b = openRecord(b, k, group)
	b = le.AppendUint64(b, e.Index)
	b = le.AppendUint64(b, e.Term)
	b = append(b, byte(e.Type))
	b = le.AppendUint64(b, uint64(e.AppendedAt.Unix()))
	b = le.AppendUint32(b, uint32(e.AppendedAt.Nanosecond()))
	b = le.AppendUint32(b, uint32(len(e.Data)))
	b = append(b, e.Data...)
	b = append(b, e.Extensions...)
	closeRecord(b, start)
	return b
}

// decodeEntry decodes the payload of an entry or a copy. Data and Extensions alias p.
func decodeEntry(p []byte, e *raft.Log) error {
	if len(p) < entryHeaderBytes {
		return errors.New("truncated entry")
	}
	n := uint64(le.Uint32(p[29:]))
	if n > uint64(len(p)-entryHeaderBytes) {
		return errors.New("truncated entry data")
	}
	data, ext := p[entryHeaderBytes:entryHeaderBytes+int(n):entryHeaderBytes+int(n)], p[entryHeaderBytes+int(n):]
	*e = raft.Log{Index: le.Uint64(p), Term: le.Uint64(p[8:]), Type: raft.LogType(p[16])}
	if len(data) > 0 {
		e.Data = data
	}
	if len(ext) > 0 {
		e.Extensions = ext
	}
	if t := time.Unix(int64(le.Uint64(p[17:])), int64(le.Uint32(p[25:]))); !t.IsZero() {
		e.AppendedAt = t.UTC()
	}
	if e.Index == 0 || e.Index == math.MaxUint64 {
		return fmt.Errorf("entry with index %d", e.Index)
	}
	return nil
}

func decodeBound(p []byte) (uint64, error) {
	if len(p) != 8 {
		return 0, fmt.Errorf("deletion with %d bytes", len(p))
	}
	return le.Uint64(p), nil
}

// decodeSet returns a value that aliases p.
func decodeSet(p []byte) (key string, val []byte, err error) {
	if len(p) < 2 || int(le.Uint16(p)) > len(p)-2 {
		return "", nil, errors.New("truncated key")
	}
	n := 2 + int(le.Uint16(p))
	return string(p[2:n]), p[n:], nil
}
