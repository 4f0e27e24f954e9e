package history

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage/badgerx"
)

// The catalog has a record for each history file, each interval of the floors and each value file. The numbers in values
// are uvarints. A history file's number of rows is present only if it differs from that of the entries.
//
//	key 1 [file ID 8]  value [checksum][run ID][level][entries][oldest][newest][rows]
//	key 2 [position]   value [floor][cleared]
//	key 3 [file ID 8]  value [checksum][length]
const (
	fileRecord     = 1
	intervalRecord = 2
	valueRecord    = 3

	// FileRecordBytesMax bounds the key and value of a history file's record.
	FileRecordBytesMax = 1 + 8 + 3*binary.MaxVarintLen64 + 4*binary.MaxVarintLen32
)

// Record is a write to the catalog. A nil Value deletes the key.
type Record struct{ Key, Value []byte }

// Change replaces some files by others.
type Change struct {
	added, removed []*file
	// extended has the value files that are new or have grown, and freed those to remove.
	extended, freed []ValueFile
}

// Empty reports whether the change has no effect.
func (c Change) Empty() bool { return len(c.added)+len(c.removed)+len(c.extended)+len(c.freed) == 0 }

// Records returns the writes that apply the change to the catalog.
func (c Change) Records() (all []Record) {
	for _, f := range c.added {
		value := codec.AppendUint(nil, uint64(f.checksum), f.runID, f.level, f.entries, uint64(f.oldest), uint64(f.newest))
		if f.rows != f.entries {
			value = codec.AppendUint(value, f.rows)
		}
		all = append(all, Record{recordKey(fileRecord, f.id), value})
	}
	for _, f := range c.removed {
		all = append(all, Record{Key: recordKey(fileRecord, f.id)})
	}
	for _, f := range c.extended {
		all = append(all, Record{recordKey(valueRecord, f.ID), codec.AppendUint(nil, uint64(f.checksum), uint64(f.Bytes))})
	}
	for _, f := range c.freed {
		all = append(all, Record{Key: recordKey(valueRecord, f.ID)})
	}
	return all
}

func recordKey(kind byte, id uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kind}, id) }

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
	values []ValueFile
}

// Add decodes a record. The caller adds the records in key order.
func (c *Catalog) Add(r Record) error {
	d := codec.NewDecoder(r.Value)
	switch {
	case len(r.Key) == 1+8 && r.Key[0] == fileRecord:
		f := fileInfo{
			id: binary.BigEndian.Uint64(r.Key[1:]), checksum: d.Uint32(), runID: d.Uint(), level: d.Uint(), entries: d.Uint(),
			oldest: op.Timestamp(d.Uint()), newest: op.Timestamp(d.Uint()),
		}
		f.rows = f.entries
		if d.More() {
			f.rows = d.Uint()
			if f.rows <= f.entries {
				d.Fail()
			}
		}
		c.files = append(c.files, f)
	case len(r.Key) == 1+8 && r.Key[0] == valueRecord:
		c.values = append(c.values, ValueFile{ID: binary.BigEndian.Uint64(r.Key[1:]), checksum: d.Uint32(), Bytes: int64(d.Uint())})
	case len(r.Key) > 1 && r.Key[0] == intervalRecord:
		c.Floors = append(c.Floors, interval{bytes.Clone(r.Key[1:]), limits{floor: op.Timestamp(d.Uint()), cleared: d.Uint()}})
	default:
		d.Fail()
	}
	if d.End() != nil {
		return &badgerx.DamagedError{Reason: fmt.Sprintf("record %x in the catalog of the history and value files is malformed", r.Key)}
	}
	return nil
}
