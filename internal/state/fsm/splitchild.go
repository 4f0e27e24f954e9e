package fsm

import (
	"bytes"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// The log of a split child starts after a synthetic snapshot at this index and term.
const (
	ChildIndex = 1
	ChildTerm  = 1
)

// whatSplitRecord is the key suffix of a partition's SplitRecord.
const whatSplitRecord byte = 4

// Member is a member of a partition's Raft group. A non-voter only receives the log.
type Member struct {
	ID    string
	Voter bool
}

// SplitRecord holds the bootstrap peers of a split child: the members of the parent's group at the
// time of the split.
type SplitRecord struct {
	ID      uint32 `codec:"-"`
	Parent  uint32
	Members []Member
}

// LoadSplitRecord reads the SplitRecord of a partition. It exists only if a split in this store
// created the replica.
func LoadSplitRecord(r mvcc.Reader, id uint32) (record SplitRecord, found bool, err error) {
	v, found, err := r.Get(storage.AppendPartition(nil, id, whatSplitRecord))
	if err != nil || !found {
		return record, false, err
	}
	record, err = codec.Decode[SplitRecord](bytes.TrimPrefix(v, []byte{stateFormat}))
	if err != nil || v[0] != stateFormat {
		return record, false, fmt.Errorf("the split record of partition %d: %w", id, mvcc.ErrDamaged)
	}
	record.ID = id
	return record, true, nil
}

func saveSplitRecord(b mvcc.Batch, record *SplitRecord) {
	b.Set(storage.AppendPartition(nil, record.ID, whatSplitRecord), codec.Append([]byte{stateFormat}, record))
}
