package fsm

import (
	"slices"

	"kahuna/internal/op"
)

// owns reports whether everything that an operation touches lies in the range of partition id. The
// meta group owns no keys.
func owns(id uint32, s *State, o op.Op) bool {
	if op.Is(o, op.Meta) {
		return id == Meta
	}
	if id == Meta {
		return o.Kind() == op.KindChecksum
	}
	return ownsAll(s, o)
}

func ownsAll(s *State, o op.Op) bool {
	switch o := o.(type) {
	case *op.Multi:
		return every(o.Ops, func(sub op.Op) bool { return ownsAll(s, sub) }) &&
			every(o.Watches, func(w op.ReadVersion) bool { return s.Owns(w.Name.Key) })
	case *op.Effects:
		return every(o.Versions, func(r op.ReadVersion) bool { return s.Owns(r.Name.Key) }) &&
			every(o.Digests, func(r op.ReadDigest) bool { return s.Owns(r.Name.Key) })
	case *op.CancelRequest, *op.Reject:
		return true
	case *op.Prepare:
		return ownsAll(s, &o.Multi)
	case *op.CommitMulti:
		return s.Owns(o.Primary.Key) && ownsAll(s, &o.Multi)
	case *op.PrewriteSince:
		return ownsAll(s, &o.Prewrite)
	case *op.ValidateReadsSince:
		return ownsAll(s, &o.ValidateReads)
	case *op.Prewrite:
		return (!o.AtPrimary || s.Owns(o.Primary.Key)) && every(o.Writes, func(w op.Write) bool { return s.Owns(w.Name.Key) })
	case *op.Resolve:
		return every(o.Names, func(n op.Name) bool { return s.Owns(n.Key) })
	case *op.ValidateReads:
		return every(o.Reads, func(r op.ReadVersion) bool { return s.Owns(r.Name.Key) }) && every(o.Scans, s.coversScan)
	}
	if from, to, ok := op.Span(o); ok {
		return s.covers(from, to)
	}
	if op.Is(o, op.Admin) {
		return !s.Empty && (s.Frozen.By == 0 || op.Is(o, op.WhenFrozen))
	}
	return s.Owns(o.Target().Key)
}

// Whole reports whether the partition's range is the whole key space.
func (s *State) Whole() bool { return Compare(s.From, op.Position{}) == 0 && IsEnd(s.To) }

// Whole returns State().Whole().
func (m *Machine) Whole() bool { return m.state.Load().Whole() }

// covers reports whether the partition serves the whole range [from, to).
func (s *State) covers(from, to op.Position) bool {
	return s.serves() && Compare(from, s.From) >= 0 && (IsEnd(s.To) || !IsEnd(to) && Compare(to, s.To) <= 0)
}

func (s *State) coversScan(r op.ScannedRange) bool { return s.covers(r.From, r.To) }

func every[T any](s []T, ok func(T) bool) bool {
	return !slices.ContainsFunc(s, func(v T) bool { return !ok(v) })
}
