package fsm

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// All replicas of a node share one store, in which data is keyed by name and not by partition. Two
// replicas must therefore never overlap. Each reserves its range from its creation until all of its
// data is deleted, and a reserved range is not given to another replica. A split transfers part of
// a reservation in one batch.

func reservedBy(r mvcc.Reader, id uint32, from, to op.Position, except ...Subsumed) (by uint32, err error) {
	if by = id; id == Meta {
		return by, nil
	}
	lo := []byte{byte(storage.KindPartition)}
	err = r.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		other, what, _, err := storage.ParsePartition(key)
		if err != nil || other == id || other == Meta {
			return err == nil, err
		}
		var theirs State
		switch what {
		case whatState:
			if slices.ContainsFunc(except, func(a Subsumed) bool { return a.ID == other }) {
				return true, nil
			}
			theirs, err = decodeState(value)
		case whatTombstone:
			var g Tombstone
			if g, err = decodeTombstone(other, value); err == nil && !g.reservesRange() {
				return true, nil
			}
			theirs.From, theirs.To = g.From, g.To
		default:
			return true, nil
		}
		if err == nil && Overlap(from, to, theirs.From, theirs.To) {
			by = other
		}
		return by == id, err
	})
	return by, err
}

// Overlap reports whether two ranges have a position in common.
func Overlap(from, to, from2, to2 op.Position) bool {
	return (IsEnd(to2) || Compare(from, to2) < 0) && (IsEnd(to) || Compare(from2, to) < 0)
}
