package fsm

import (
	"bytes"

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

func (s *State) encode() []byte { return codec.Encode(make([]byte, 0, 128), s.visit) }

func (s *State) visit(w *codec.Wire) {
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
	w.Byte(&format)
	w.Require(recordFormat <= format && format <= recordFormatFlushed)
	visitAll(w, &s.Index, &s.Term, &s.Epoch, &s.Last, &s.From, &s.To)
	visitCounters(w, s.Live[:])
	visitAll(w, &s.Intents, &s.Safe, &s.RangeIndex)
	visitFlags(w, &s.Uncounted, &s.Empty)
	codec.List(w, &s.Children, func(c *Child) { visitAll(w, &c.ID, &c.Epoch, &c.From, &c.To) })
	if format >= recordFormatMerged {
		codec.Uint(w, &s.Frozen.By)
		codec.Uint(w, &s.Frozen.Epoch)
		codec.List(w, &s.Subsumed, func(p *Subsumed) { w.Value(p) })
	}
	if format >= recordFormatV2 {
		codec.UintMax(w, &s.Version, uint64(op.Newest))
		visitCounters(w, s.DatabaseKeys[:])
		s.Leases.visit(w)
	}
	if format >= recordFormatFlushed {
		visitAll(w, &s.Flushes.Changes, &s.Flushes.Uncounted, &s.Flushes.Pending)
		visitCounters(w, s.Flushes.Hidden[:])
	}
}

// visitAll visits the values that fields point to. The declaration of a struct among them is part of
// the stored format.
func visitAll(w *codec.Wire, fields ...any) {
	for _, p := range fields {
		switch p := p.(type) { // The common types skip the lookup, because every batch writes a State.
		case *uint64:
			codec.Uint(w, p)
		case *op.Timestamp:
			codec.Uint(w, p)
		case *int64:
			w.Int(p)
		case *op.Position:
			codec.Uint(w, &p.Slot)
			w.Bytes(&p.Name)
		default:
			w.Value(p)
		}
	}
}

// visitFlags visits two booleans that share one byte, the first in the lowest bit.
func visitFlags(w *codec.Wire, first, second *bool) {
	var bits byte
	if *first {
		bits |= 1
	}
	if *second {
		bits |= 2
	}
	codec.UintMax(w, &bits, 3)
	if w.Decoding {
		*first, *second = bits&1 != 0, bits&2 != 0
	}
}

// visitCounters visits the elements of an array.
func visitCounters(w *codec.Wire, all []int64) {
	for i := range all {
		w.Int(&all[i])
	}
}

// decodeRow decodes a copy of one of a partition's rows. It returns mvcc.ErrDamaged or nil.
func decodeRow(b []byte, visit func(*codec.Wire)) error {
	rest, err := codec.DecodeFront(bytes.Clone(b), visit)
	if err != nil || len(rest) > 0 {
		return mvcc.ErrDamaged
	}
	return nil
}

func decodeState(b []byte) (s State, err error) {
	err = decodeRow(b, s.visit)
	return s, err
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
