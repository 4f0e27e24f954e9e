package history

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage/badgerx"
)

// The catalog has a record for each file and for each interval of the floors. The numbers in values
// are uvarints.
//
//	key 1 [file ID 8]  value [checksum][run ID][level][rows][oldest][newest]
//	key 2 [position]   value [floor][cleared]
const (
	fileRecord     = 1
	intervalRecord = 2

	// FileRecordBytesMax bounds the key and value of a file's record.
	FileRecordBytesMax = 1 + 8 + 6*binary.MaxVarintLen64
)

// Record is a write to the catalog. A nil Value deletes the key.
type Record struct{ Key, Value []byte }

// Change replaces some files by others.
type Change struct{ added, removed []*file }

// Empty reports whether the change has no effect.
func (c Change) Empty() bool { return len(c.added)+len(c.removed) == 0 }

// Records returns the writes that apply the change to the catalog.
func (c Change) Records() (all []Record) {
	for _, f := range c.added {
		value := codec.AppendUint(nil, uint64(f.checksum), f.runID, f.level, f.rows, uint64(f.oldest), uint64(f.newest))
		all = append(all, Record{f.recordKey(), value})
	}
	for _, f := range c.removed {
		all = append(all, Record{Key: f.recordKey()})
	}
	return all
}

func (f *fileInfo) recordKey() []byte { return binary.BigEndian.AppendUint64([]byte{fileRecord}, f.id) }

// Records returns the writes that replace the floors old by f in the catalog.
func (f Floors) Records(old Floors) (all []Record) {
	for _, in := range f {
		if was, found := old.find(in.start); !found || was != in.limits {
			all = append(all, Record{in.recordKey(), codec.AppendUint(nil, uint64(in.floor), in.cleared)})
		}
	}
	for _, in := range old {
		if _, found := f.find(in.start); !found {
			all = append(all, Record{Key: in.recordKey()})
		}
	}
	return all
}

func (in *interval) recordKey() []byte { return append([]byte{intervalRecord}, in.start...) }

// Catalog is the decoded catalog. The zero value is empty.
type Catalog struct {
	Floors Floors
	files  []fileInfo
}

// Add decodes a record. The caller adds the records in key order.
func (c *Catalog) Add(r Record) error {
	d := codec.NewDecoder(r.Value)
	switch {
	case len(r.Key) == 1+8 && r.Key[0] == fileRecord:
		c.files = append(c.files, fileInfo{
			id: binary.BigEndian.Uint64(r.Key[1:]), checksum: d.Uint32(), runID: d.Uint(), level: d.Uint(), rows: d.Uint(),
			oldest: op.Timestamp(d.Uint()), newest: op.Timestamp(d.Uint()),
		})
	case len(r.Key) > 1 && r.Key[0] == intervalRecord:
		c.Floors = append(c.Floors, interval{bytes.Clone(r.Key[1:]), limits{floor: op.Timestamp(d.Uint()), cleared: d.Uint()}})
	default:
		d.Fail()
	}
	if d.End() != nil {
		return &badgerx.DamagedError{Reason: fmt.Sprintf("record %x in the catalog of the history files is malformed", r.Key)}
	}
	return nil
}
