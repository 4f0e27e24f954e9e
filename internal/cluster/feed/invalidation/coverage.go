package invalidation

import (
	"maps"
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// coverage holds the latest leadership proof of each partition.
type coverage map[uint32]*covered

type covered struct {
	node    string
	session uint64
	proof   partition.LeadershipProof
	asOf    time.Duration // The monotonic time at which the proof was requested.
}

// update adds the proofs of a node. It reports whether there is a gap before one of them.
//
// A busy leader can miss a round of proofs. Its last proof stays valid for its own time, and the next one
// continues it, so update removes it only when it is too old to matter.
func (c coverage) update(node string, session uint64, requestedAt time.Duration, proofs []partition.LeadershipProof) (gap bool) {
	proved := map[uint32]bool{}
	for _, proof := range proofs {
		proved[proof.Partition] = true
		switch old := c[proof.Partition]; {
		case old != nil && old.node == node && old.session == session && sameTermAndRange(&old.proof, &proof):
			old.asOf = max(old.asOf, requestedAt)
		case old == nil || proof.Term >= old.proof.Term:
			c[proof.Partition] = &covered{node, session, proof, requestedAt}
			gap = true
		}
	}
	maps.DeleteFunc(c, func(id uint32, old *covered) bool {
		return old.node == node && !proved[id] && requestedAt-old.asOf > stalenessBound
	})
	return gap
}

// drop removes the proofs of a node, and reports whether there were any.
func (c coverage) drop(node string) bool {
	before := len(c)
	maps.DeleteFunc(c, func(_ uint32, old *covered) bool { return old.node == node })
	return len(c) < before
}

func sameTermAndRange(a, b *partition.LeadershipProof) bool {
	return a.Term == b.Term && fsm.Compare(a.From, b.From) == 0 && fsm.Compare(a.To, b.To) == 0
}

// complete reports whether the proofs requested at or after since span the whole key space.
func (c coverage) complete(since time.Duration) bool {
	var fresh []*partition.LeadershipProof
	for _, held := range c {
		if held.asOf >= since {
			fresh = append(fresh, &held.proof)
		}
	}
	slices.SortFunc(fresh, func(a, b *partition.LeadershipProof) int { return fsm.Compare(a.From, b.From) })
	var upTo op.Position
	for _, proof := range fresh {
		switch {
		case fsm.Compare(proof.From, upTo) > 0:
			return false
		case fsm.IsEnd(proof.To):
			return true
		case fsm.Compare(proof.To, upTo) > 0:
			upTo = proof.To
		}
	}
	return false
}
