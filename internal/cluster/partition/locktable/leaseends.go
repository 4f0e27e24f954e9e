package locktable

import (
	"slices"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The other writes of a partition wait while it applies a LeaseEnd, so these limits keep that short.
const (
	// endNamesMax is the most names that a LeaseEnd releases.
	endNamesMax = 128
	// endBytesMax limits the LeaseEnd operations of one request together, by op.Size.
	endBytesMax = 256 << 10
)

// completeSeals replaces each LeaseSeal of a request with a LeaseEnd, if the lease's names are few and lie in this
// partition. The leader does that because its replica is the most current, and the sender may have none.
func (s *Table) completeSeals(p *proposal.Pending) {
	isSeal := func(o op.Op) bool { return o.Kind() == op.KindLeaseSeal }
	if !slices.ContainsFunc(p.Ops, isSeal) || s.deps.Machine.Version() < op.V11 {
		return
	}
	snap := s.deps.Store.Snapshot()
	defer snap.Close()
	ops, room := slices.Clone(p.Ops), endBytesMax
	for i, o := range ops {
		if !isSeal(o) {
			continue
		}
		end := s.endOf(snap, o.(*op.LeaseSeal))
		if end != nil && op.Size(end) <= room {
			ops[i] = end
			room -= op.Size(end)
		}
	}
	p.Replace(ops)
}

// endOf returns the LeaseEnd for a seal, or nil. Nothing confirms its read, because the state machine checks the list.
func (s *Table) endOf(snap mvcc.Reader, seal *op.LeaseSeal) *op.LeaseEnd {
	list, err := s.deps.Machine.Read(snap, mvcc.Latest, &op.LeaseNames{ID: seal.ID, Limit: endNamesMax})
	if err != nil || !list.Done {
		return nil // The transaction that follows the seal reads the list again, and reports an error.
	}
	names := make([]op.Name, len(list.Items))
	for i := range names {
		names[i] = op.AttachedName(list.Items[i].Key)
		if !s.deps.Machine.Owns(names[i].Key) {
			return nil
		}
	}
	return op.NewLeaseEnd(seal, names)
}
