package fsm

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// stateFormat is the format byte of everything stored for a partition, except its record.
const stateFormat = 1

// Formats of a partition's record. Format 2 ends after Children and is written unless the partition
// has taken part in a merge. Format 4 is written from cluster version 2 on, and format 5 after the first
// op.BeginFlush.
const (
	recordFormat        = 2
	recordFormatMerged  = 3
	recordFormatV2      = 4
	recordFormatFlushed = 5
)

// spaces is the number of live key counters, indexed by op.SpaceKey to op.SpaceIdem.
const spaces = int(op.SpaceIdem) + 1

// State is a partition's record. It is written in the same batch as the data that it describes.
type State struct {
	Index uint64 // the applied index: the store reflects exactly the entries up to it
	Term  uint64 // the term of that entry
	Epoch uint64 // raised when the range or frozen state changes, and by Fence
	From  op.Position
	To    op.Position // zero means unbounded
	Last  op.Timestamp
	Live  [spaces]int64 // keys by name space, including expired ones that are not deleted yet
	// Intents is the number of keys with an intent. While it is not 0, Live may lag behind
	// committed transactions.
	Intents int64
	// Safe is the safe point. Reads below it are refused, and versions that only they would need
	// may be gone. It never decreases, and a merge takes the larger of the two. 0 means that all
	// versions are kept.
	Safe op.Timestamp

	// RangeIndex is the log index of the last range change, or 0. A new replica must not replay the
	// log up to there, because those entries apply to a different range than the one it was created
	// with.
	RangeIndex uint64
	// Uncounted is set while Live holds only the difference since the last split, or may be wrong
	// after an upgrade. A Recount clears it.
	Uncounted bool
	// Empty is set while the replica has no usable state and waits for a snapshot. It owns nothing,
	// but reserves its range in the store.
	Empty    bool
	Children []Child // the most recent, oldest first

	// Frozen is set while the partition waits to be merged. It applies no writes and serves no
	// reads until it is unfrozen or subsumed.
	Frozen   Frozen
	Subsumed []Subsumed // the most recent, oldest first

	// Version is the cluster version whose rules the partition applies. It never decreases.
	Version op.ClusterVersion
	// Leases is the lease clock. It is zero at cluster version 1.
	Leases LeaseClock
	// DatabaseKeys is the part of Live[op.SpaceKey] that is in each database from 1 on.
	DatabaseKeys [op.Databases - 1]int64
	Flushes      FlushState
}

// keysByDatabase divides Live[op.SpaceKey] among the databases.
func (s *State) keysByDatabase() (keys [op.Databases]int64) {
	keys[0] = s.Live[op.SpaceKey]
	for i, n := range s.DatabaseKeys {
		keys[0], keys[i+1] = keys[0]-n, n
	}
	return keys
}

// countLive adds n to the live key counters for a name.
func (s *State) countLive(name op.Name, n int64) {
	if int(name.Space) < spaces {
		s.Live[name.Space] += n
	}
	if db := op.DatabaseOf(name.Key); db > 0 && name.Space == op.SpaceKey && s.Version >= op.V2 {
		s.DatabaseKeys[db-1] += n
	}
}

// serves reports whether the partition serves any keys.
func (s *State) serves() bool { return !s.Empty && s.Frozen.By == 0 }

// Owns reports whether the partition serves a key.
func (s *State) Owns(key []byte) bool {
	return s.serves() && InRange(key, s.From, s.To)
}

// InRange reports whether a key lies in the range [from, to).
func InRange(key []byte, from, to op.Position) bool {
	p := op.Position{Slot: op.Slot(key), Name: key}
	return Compare(p, from) >= 0 && (IsEnd(to) || Compare(p, to) < 0)
}

// Compare orders positions by slot, then name.
func Compare(a, b op.Position) int {
	if a.Slot != b.Slot {
		return int(a.Slot) - int(b.Slot)
	}
	return bytes.Compare(a.Name, b.Name)
}

// IsEnd reports whether p, as the upper bound of a range, means unbounded.
func IsEnd(p op.Position) bool { return p.Slot == 0 && len(p.Name) == 0 }

func (s *State) encode() []byte {
	format := byte(recordFormat)
	if s.Frozen.By != 0 || len(s.Subsumed) > 0 {
		format = recordFormatMerged
	}
	if s.Version >= op.V2 {
		format = recordFormatV2
	}
	if s.Flushes.Changes > 0 {
		format = recordFormatFlushed
	}
	b := codec.AppendUint([]byte{format}, s.Index, s.Term, s.Epoch, uint64(s.Last))
	b = op.AppendPosition(op.AppendPosition(b, s.From), s.To)
	for _, n := range s.Live {
		b = binary.AppendVarint(b, n)
	}
	b = binary.AppendVarint(b, s.Intents)
	b = codec.AppendUint(b, uint64(s.Safe), s.RangeIndex, flags(s.Uncounted, s.Empty), uint64(len(s.Children)))
	for i := range s.Children {
		c := &s.Children[i]
		b = codec.AppendUint(b, uint64(c.ID), c.Epoch)
		b = op.AppendPosition(op.AppendPosition(b, c.From), c.To)
	}
	if format >= recordFormatMerged {
		b = codec.AppendUint(b, uint64(s.Frozen.By), s.Frozen.Epoch, uint64(len(s.Subsumed)))
		for _, a := range s.Subsumed {
			b = codec.AppendUint(b, uint64(a.ID), a.Epoch)
		}
	}
	if format >= recordFormatV2 {
		b = s.appendV2(b)
	}
	if format >= recordFormatFlushed {
		b = s.Flushes.append(b)
	}
	return b
}

// appendV2 appends the fields that format 4 added.
func (s *State) appendV2(b []byte) []byte {
	b = codec.AppendUint(b, uint64(s.Version))
	for _, n := range s.DatabaseKeys {
		b = binary.AppendVarint(b, n)
	}
	return s.Leases.append(b)
}

// decodeV2 decodes the fields that format 4 added.
func (s *State) decodeV2(r *codec.Decoder) {
	s.Version = op.ClusterVersion(r.UintMax(uint64(op.Newest)))
	for i := range s.DatabaseKeys {
		s.DatabaseKeys[i] = r.Int()
	}
	s.Leases.decode(r)
}

// flags packs booleans into an integer, the first into the lowest bit.
func flags(bits ...bool) (n uint64) {
	for i, bit := range bits {
		if bit {
			n |= 1 << i
		}
	}
	return n
}

func decodeState(b []byte) (s State, err error) {
	if len(b) == 0 || b[0] < recordFormat || b[0] > recordFormatFlushed {
		return s, mvcc.ErrDamaged
	}
	r := codec.NewDecoder(bytes.Clone(b[1:]))
	s.Index, s.Term, s.Epoch, s.Last = r.Uint(), r.Uint(), r.Uint(), op.Timestamp(r.Uint())
	s.From, s.To = op.ReadPosition(r), op.ReadPosition(r)
	for i := range s.Live {
		s.Live[i] = r.Int()
	}
	s.Intents, s.Safe = r.Int(), op.Timestamp(r.Uint())
	s.decodeRanges(r)
	if b[0] > recordFormat {
		s.decodeMerges(r)
	}
	if b[0] >= recordFormatV2 {
		s.decodeV2(r)
	}
	if b[0] >= recordFormatFlushed {
		s.Flushes.decode(r)
	}
	if r.End() != nil {
		return s, mvcc.ErrDamaged
	}
	return s, nil
}

// decodeRanges decodes the fields that describe splits.
func (s *State) decodeRanges(r *codec.Decoder) {
	s.RangeIndex = r.Uint()
	bits := r.Uint()
	s.Uncounted, s.Empty = bits&1 != 0, bits&2 != 0
	for range r.List() {
		c := Child{ID: r.Uint32(), Epoch: r.Uint()}
		c.From, c.To = op.ReadPosition(r), op.ReadPosition(r)
		s.Children = append(s.Children, c)
	}
}

// decodeMerges decodes the fields that format 3 added.
func (s *State) decodeMerges(r *codec.Decoder) {
	s.Frozen = Frozen{By: r.Uint32(), Epoch: r.Uint()}
	for range r.List() {
		s.Subsumed = append(s.Subsumed, Subsumed{ID: r.Uint32(), Epoch: r.Uint()})
	}
}

// whatState is the key suffix of a partition's record.
const whatState byte = 1

// LoadState reads the record of a partition from a store.
func LoadState(r mvcc.Reader, id uint32) (State, bool, error) {
	b, ok, err := r.Get(storage.AppendPartition(nil, id, whatState))
	if err != nil || !ok {
		return State{}, false, err
	}
	s, err := decodeState(b)
	return s, err == nil, err
}

func saveState(b mvcc.Batch, id uint32, s *State) {
	b.Set(storage.AppendPartition(nil, id, whatState), s.encode())
}

// scanRows calls fn with the row of each partition that has the given key suffix.
func scanRows(r mvcc.Reader, what byte, fn func(id uint32, value []byte) error) error {
	lo := []byte{byte(storage.KindPartition)}
	return r.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		id, suffix, _, err := storage.ParsePartition(key)
		if err == nil && suffix == what {
			err = fn(id, value)
		}
		return err == nil, err
	})
}
