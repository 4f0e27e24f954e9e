package router

import (
	"context"
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// Confirmer returns this node as the confirmer of reads that another node runs on some partitions.
// The results are valid only if Confirms returns true after they have arrived.
func (r *Router) Confirmer(ids ...uint32) (c partition.Confirmer) {
	for _, id := range ids {
		term := knownTerm(r.replica(id))
		if term != 0 && c.Term(id) == 0 {
			c.Node = r.self
			c.Terms = append(c.Terms, partition.KnownTerm{Partition: id, Term: term})
		}
	}
	return c
}

// RemoteConfirmer returns another node as the confirmer of local reads, for those of some partitions
// in which the two nodes form a quorum. The results are valid only if Confirms returns true at that node.
func (r *Router) RemoteConfirmer(node string, ids ...uint32) partition.Confirmer {
	terms := slices.DeleteFunc(r.Confirmer(ids...).Terms, func(t partition.KnownTerm) bool {
		return !quorumWith(r.replica(t.Partition), node)
	})
	return partition.Confirmer{Node: node, Terms: terms}
}

// quorumWith reports whether a replica, which may be nil, leads and forms a quorum with another node.
func quorumWith(replica *partition.Replica, node string) bool {
	if replica == nil {
		return false
	}
	_, quorum, err := replica.Group().QuorumWith(node)
	return quorum && err == nil
}

// Confirms reports whether the local replicas are still in the terms of c.
func (r *Router) Confirms(c partition.Confirmer) bool {
	for _, t := range c.Terms {
		if knownTerm(r.replica(t.Partition)) != t.Term {
			return false
		}
	}
	return true
}

func knownTerm(replica *partition.Replica) uint64 {
	if replica == nil {
		return 0
	}
	return replica.Group().KnownTerm()
}

// ReadFor is ReadAt with a confirmer. at may be mvcc.Latest.
func (r *Router) ReadFor(ctx context.Context, c partition.Confirmer, at op.Timestamp, reads []op.Op) []op.Outcome {
	q := request{r: r, at: at, confirmer: c, ops: reads, out: make([]op.Outcome, len(reads))}
	return q.run(ctx)
}
