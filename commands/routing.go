package commands

import (
	"context"
	"strconv"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// READONLY on the cluster port: reads of single names, and of several in one partition, are answered by this node's replicas where they
// are fresh enough, and passed on to the leader where not. Everything else is as without it.

func startReplicaReads(s *Session, x *execution) {
	if s.conn.Cluster && s.replicas == nil {
		s.replicas = &router.ReplicaSession{}
	}
	x.w.SimpleString("OK")
}

func endReplicaReads(s *Session, x *execution) {
	s.replicas = nil
	x.w.SimpleString("OK")
}

// do runs the operations of plain requests.
func (s *Session) do(ctx context.Context, ops []op.Op) []op.Outcome {
	if s.replicas == nil || s.tracking.cache.Load() != nil {
		return s.h.backend.Do(ctx, ops)
	}
	out, _ := s.h.cluster.ReadReplicas(ctx, s.replicas, ops, false)
	return out
}

// renew notes that what is executed may show the client the current state of anything: no replica may then show it an older one.
func (s *Session) renew() {
	if s.replicas != nil {
		s.replicas.Renew()
	}
}

// byReplica has a replica answer reads that are to see one state; false: it can't.
func (c *call) byReplica(ctx context.Context, ops []op.Op) ([]op.Outcome, bool) {
	if c.s.replicas == nil || c.s.tracking.cache.Load() != nil || c.inTxn || c.s.h.limits.atOnce(ops) < len(ops) {
		return nil, false
	}
	out, ok := c.s.h.cluster.ReadReplicas(ctx, c.s.replicas, ops, true)
	if !ok || c.s.h.limits.firstError(ops, out) != nil {
		return nil, false
	}
	return out, true
}

// hasReplica tells whether a command that only reads may be executed here, as this node has a replica of a slot.
func (s *Session) hasReplica(row *Command, slot uint16) bool {
	return s.replicas != nil && s.txn.multi == nil && row.has("readonly") && s.h.cluster.Follows(slot)
}

// A cluster-aware client finds the node that leads what it asks for. What it asks elsewhere is answered with where that is, and only
// then: a node that leads one of several names runs the command on all of them, wherever the others are led.

// redirection is the MOVED for a command line whose names are all led elsewhere; empty when it is to be executed here. A transaction
// goes on where it has begun.
func (s *Session) redirection(row *Command, args [][]byte) string {
	if !row.routed || s.txn.interactive != nil || len(s.txn.watched) > 0 || s.txn.multi != nil && len(s.txn.multi.requests) > 0 {
		return ""
	}
	first, last, step := row.positions(args)
	to, slot := "", uint16(0)
	for i := first; i <= last; i += step {
		at := op.Slot(args[i])
		addr := s.h.cluster.Elsewhere(at)
		if addr == "" || s.hasReplica(row, at) {
			return ""
		}
		if to == "" {
			to, slot = addr, at
		}
	}
	if to == "" {
		return ""
	}
	return "MOVED " + strconv.Itoa(int(slot)) + " " + to
}
