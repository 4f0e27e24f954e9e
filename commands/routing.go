package commands

import (
	"context"
	"net"
	"strconv"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// After READONLY on the cluster port, local replicas serve reads within one partition if they are
// fresh enough; otherwise the read goes to the leader. All other commands are unaffected.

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

// runFirst executes the first operations of a batch and returns their outcomes, at least one.
func (s *Session) runFirst(ctx context.Context, ops []op.Op) []op.Outcome {
	if s.replicas != nil && s.tracking.state.Load() == nil && (len(ops) == 1 || op.All(ops, op.ReplicaRead)) {
		out, _ := s.h.cluster.ReadReplicas(ctx, s.replicas, ops, false)
		if done := firstDeferred(out); done > 0 {
			return out[:done]
		}
		out, _ = s.h.cluster.ReadReplicas(ctx, s.replicas, ops[:1], false)
		return out
	}
	s.advanceReplicaSession()
	// Each leader publishes the events of its keys, and those of a shared commit in no common order.
	return s.h.backend.RunPipelined(ctx, &s.batch.order, ops, s.h.events.enabled())
}

// advanceReplicaSession records that the client may have seen the latest state of any key. Replicas
// must not show it an older state afterwards.
func (s *Session) advanceReplicaSession() {
	if s.replicas != nil {
		s.replicas.Renew()
	}
}

// readFromReplica executes reads on one consistent state of a local replica. It returns false if no
// replica can serve them.
func (c *call) readFromReplica(ctx context.Context, ops []op.Op) ([]op.Outcome, bool) {
	if c.s.replicas == nil || c.s.tracking.state.Load() != nil || c.inTxn || c.s.h.limits.batchLen(ops) < len(ops) {
		return nil, false
	}
	out, ok := c.s.h.cluster.ReadReplicas(ctx, c.s.replicas, ops, true)
	if !ok || c.s.h.limits.firstError(ops, out) != nil {
		return nil, false
	}
	return out, true
}

// hasReplica reports whether a local replica of the slot may serve this command.
func (s *Session) hasReplica(row *Command, slot uint16) bool {
	return s.replicas != nil && s.txn.multi == nil && row.has("readonly") && s.h.cluster.Follows(slot)
}

// redirection returns the MOVED error for a command whose keys are all led by other nodes, or "" to
// execute it here. A node that leads one of the keys executes the whole command. A transaction
// stays on the node where it began.
func (s *Session) redirection(row *Command, args [][]byte) string {
	if !row.hasKeys || s.txn.interactive != nil || len(s.txn.watched) > 0 || s.txn.multi != nil && len(s.txn.multi.requests) > 0 {
		return ""
	}
	first, last, step := row.keyPositions(args)
	to, slot := "", uint16(0)
	for i := first; i <= last; i += step {
		at := op.Slot(op.DB(0).Qualify(args[i]))
		addr := s.h.cluster.Redirect(at)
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
	// Redis writes an IPv6 host without brackets, and clients split at the last colon.
	if host, port, err := net.SplitHostPort(to); err == nil {
		to = host + ":" + port
	}
	return "MOVED " + strconv.Itoa(int(slot)) + " " + to
}
