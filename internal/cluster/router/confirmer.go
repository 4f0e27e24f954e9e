package router

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Confirmer returns this node as the confirmer of reads that another node runs on some partitions.
// The results are valid only if Confirms returns true after they have arrived.
func (r *Router) Confirmer(ids ...uint32) (c partition.Confirmer) {
	if r.version.Get() < op.V3 {
		return c
	}
	for _, id := range ids {
		term := r.knownTerm(id)
		if term != 0 && c.Term(id) == 0 {
			c.Node = r.self
			c.Terms = append(c.Terms, partition.KnownTerm{Partition: id, Term: term})
		}
	}
	return c
}

// Confirms reports whether the local replicas are still in the terms of c.
func (r *Router) Confirms(c partition.Confirmer) bool {
	for _, t := range c.Terms {
		if r.knownTerm(t.Partition) != t.Term {
			return false
		}
	}
	return true
}

func (r *Router) knownTerm(id uint32) uint64 {
	replica := r.replica(id)
	if replica == nil {
		return 0
	}
	return replica.Group().KnownTerm()
}

// ReadFor is Do for reads whose outcomes only the confirmer acts on.
func (r *Router) ReadFor(ctx context.Context, c partition.Confirmer, reads []op.Op) []op.Outcome {
	q := request{r: r, at: mvcc.Latest, confirmer: c, ops: reads, out: make([]op.Outcome, len(reads))}
	return q.run(ctx)
}
