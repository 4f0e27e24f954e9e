package storage

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage/badgerx"
)

// Span is the inclusive key range and the size of one table, or of a part of the value files.
type Span struct {
	First, Last []byte
	Bytes       int64
	// CopyBytes is the part of Bytes that belongs to the copies, and so to no partition.
	CopyBytes int64
}

// Size returns the total size of the tables, history files and value files. Data that is only in memory is not
// counted.
func (s *Store) Size() (int64, error) {
	files, _ := s.history.Current()
	defer files.Release()
	bytes, err := s.treeBytes()
	return bytes + files.Bytes() + files.ValueBytes(), err
}

// treeBytes returns the total size of Badger's tables.
func (e *engine) treeBytes() (bytes int64, err error) {
	if err := e.begin(); err != nil {
		return 0, err
	}
	defer e.end()
	for _, level := range e.db.Levels() {
		bytes += level.Size
	}
	return bytes, nil
}

// TableSizes are sizes in Badger's tables, including the versions that no compaction has dropped yet.
type TableSizes struct {
	All    int64
	Copies int64
	// KeyRecords is the size of the records that get copies.
	KeyRecords int64
}

// TableSizes returns the sizes in Badger's tables.
func (s *Store) TableSizes() (sizes TableSizes, err error) {
	tables, err := s.extents(keyRange(allCopies()), keyRange(keyRecords()))
	for _, t := range tables {
		sizes.All += t.Bytes
		sizes.Copies += t.Within[0]
		sizes.KeyRecords += t.Within[1]
	}
	return sizes, err
}

func keyRange(lo, hi []byte) badgerx.KeyRange { return badgerx.KeyRange{Lo: lo, Hi: hi} }

// extents is badgerx.Reader.Extents.
func (e *engine) extents(ranges ...badgerx.KeyRange) (tables []badgerx.Extent, err error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.end()
	defer e.recoverPanic(nil, &err)
	tables, err = e.checked.Extents(ranges...)
	if err != nil {
		return nil, e.fatal.raise(err)
	}
	return tables, nil
}

// Spans returns the spans of all tables, history files and value files. Data that is only in memory is not included.
func (s *Store) Spans() ([]Span, error) {
	tables, err := s.extents(keyRange(allCopies()))
	if err != nil {
		return nil, err
	}
	var spans []Span
	for _, t := range tables {
		spans = append(spans, Span{First: t.First, Last: t.Last, Bytes: t.Bytes, CopyBytes: t.Within[0]})
	}
	files, _ := s.history.Current()
	defer files.Release()
	files.Extents(func(first, last []byte, bytes int64) {
		spans = append(spans, Span{First: first, Last: last, Bytes: bytes})
	})
	return append(spans, s.buffer.values.spans()...), nil
}

// Share estimates how many of the span's bytes belong to the positions [from, to). A zero to means
// the end. It assumes that keys are evenly distributed, and that a span with several kinds or
// spaces covers all slots.
func (s *Span) Share(from, to op.Position) int64 {
	head := len(s.First) > 2 && len(s.Last) > 2 && bytes.Equal(s.First[:2], s.Last[:2])
	if !head || !positioned(Kind(s.First[0])) {
		first, end := int64(from.Slot), int64(to.Slot)
		if to.Slot == 0 && len(to.Name) == 0 {
			end = op.Slots
		}
		return (s.Bytes - s.CopyBytes) * max(0, end-first) / op.Slots
	}
	lo, hi := Bounds(Kind(s.First[0]), op.Space(s.First[1]), from, to)
	if bytes.Compare(hi, s.First) <= 0 || bytes.Compare(lo, s.Last) > 0 {
		return 0
	}
	return int64(float64(s.Bytes) * (s.fraction(hi) - s.fraction(lo)))
}

func positioned(k Kind) bool {
	return k == KindCurrent || k == KindHistory || k == KindIntent || k == KindChunk
}

// fraction estimates the position of a key in the span, from 0 (before it) to 1 (after it).
func (s *Span) fraction(key []byte) float64 {
	switch {
	case bytes.Compare(key, s.First) <= 0:
		return 0
	case bytes.Compare(key, s.Last) > 0:
		return 1
	}
	common := len(span{lo: s.First, hi: s.Last}.prefix())
	first, last := leadingBytes(s.First[common:]), leadingBytes(s.Last[common:])
	if last <= first {
		return 0.5
	}
	return (leadingBytes(key[min(common, len(key)):]) - first) / (last - first)
}

// leadingBytes returns the first 8 bytes of a key as a number.
func leadingBytes(key []byte) float64 {
	return float64(searchEntry(key).head)
}

// Slots returns the first and last slot that the span may contain.
func (s *Span) Slots() (first, last uint16) {
	if len(s.First) < 4 || len(s.Last) < 4 || !bytes.Equal(s.First[:2], s.Last[:2]) || !positioned(Kind(s.First[0])) {
		return 0, op.Slots - 1
	}
	return binary.BigEndian.Uint16(s.First[2:]), binary.BigEndian.Uint16(s.Last[2:])
}
