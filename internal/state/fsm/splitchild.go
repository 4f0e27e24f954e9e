package fsm

import (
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
	ID      uint32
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
	if len(v) == 0 || v[0] != stateFormat {
		return record, false, fmt.Errorf("the split record of partition %d: %w", id, mvcc.ErrDamaged)
	}
	in := codec.NewDecoder(clip(v[1:]))
	record.ID, record.Parent = id, in.Uint32()
	for range in.List() {
		record.Members = append(record.Members, Member{ID: in.Text(), Voter: in.Uint() == 1})
	}
	if in.End() != nil {
		return record, false, fmt.Errorf("the split record of partition %d: %w", id, mvcc.ErrDamaged)
	}
	return record, true, nil
}

func saveSplitRecord(b mvcc.Batch, record *SplitRecord) {
	v := codec.AppendUint([]byte{stateFormat}, uint64(record.Parent), uint64(len(record.Members)))
	for _, member := range record.Members {
		v = codec.AppendBool(codec.AppendBytes(v, member.ID), member.Voter)
	}
	b.Set(storage.AppendPartition(nil, record.ID, whatSplitRecord), v)
}
