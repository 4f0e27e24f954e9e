package partition

// Confirmer is a node that confirms the leadership for reads as part of another call, such as the one that
// requests them. A leader that forms a quorum with it then sends no ReadIndex probe, which saves a round trip.
//
// After the reads, the node must check that its replicas still know no newer terms. Otherwise the results
// must be discarded. For reads at a timestamp, it may check at any time after that was allocated.
//
// The zero value confirms nothing. Nodes exchange it in the order of its fields.
type Confirmer struct {
	Node  string
	Terms []KnownTerm
}

// KnownTerm is the newest Raft term of a partition that a replica knows.
type KnownTerm struct {
	Partition uint32
	Term      uint64
}

// Term returns the term that the node confirms for a partition, or 0.
func (c Confirmer) Term(id uint32) uint64 {
	for _, t := range c.Terms {
		if t.Partition == id {
			return t.Term
		}
	}
	return 0
}
