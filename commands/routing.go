package commands

import (
	"context"
	"net"
	"strconv"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// After READONLY on the cluster port, local replicas serve reads within one partition if they are
// fresh enough; otherwise the read goes to the leader. All other commands are unaffected.

func replicaReadRows() []command.Row {
	const fast = "loading stale fast"
	return command.Grouped("cluster", "connection", []command.Row{
		{Name: "asking", Arity: 1, Flags: fast, Since: "3.0.0", Parse: command.ParseOK,
			Summary: "Accepted and ignored: slots do not migrate key by key."},
		{Name: "readonly", Arity: 1, Flags: fast, Since: "3.0.0", Direct: direct(startReplicaReads),
			Summary: "On the cluster port, let this node's replicas serve reads within one partition, at most " +
				"replica-staleness-ms-max stale. Has no effect on the main port."},
		{Name: "readwrite", Arity: 1, Flags: fast, Since: "3.0.0", Direct: direct(endReplicaReads), Summary: "Turn READONLY off."},
	})
}

func startReplicaReads(s *Session, x *execution) {
	if s.Conn.Cluster && s.Replicas == nil {
		s.Replicas = &router.ReplicaSession{}
	}
	x.w.SimpleString("OK")
}

func endReplicaReads(s *Session, x *execution) {
	s.Replicas = nil
	x.w.SimpleString("OK")
}

// runFirst executes the first commands of a batch and returns their outcomes, as RunPipelined does. A session with
// replica reads has no transactions in its batch.
func (s *Session) runFirst(ctx context.Context, ops []op.Op) (out []op.Outcome, asSteps bool) {
	if s.Replicas != nil && s.tracking.state.Load() == nil && (len(ops) == 1 || op.All(ops, op.ReplicaRead)) {
		out, _ := s.h.Cluster.ReadReplicas(ctx, s.Replicas, ops, false)
		if done := command.FirstDeferred(out); done > 0 {
			return out[:done], false
		}
		out, _ = s.h.Cluster.ReadReplicas(ctx, s.Replicas, ops[:1], false)
		return out, false
	}
	s.AdvanceReplicaSession()
	return s.h.Backend.RunPipelined(ctx, &s.batch.order, coord.Batch{Ops: ops, Step: s.batch.step, Events: s.h.events.filter()})
}

// hasReplica reports whether a local replica of the slot may serve this command.
func (s *Session) hasReplica(row *command.Row, slot uint16) bool {
	return s.Replicas != nil && s.txn.multi == nil && row.Has("readonly") && s.h.Cluster.Follows(slot)
}

// seesLentSlots reports whether CLUSTER NODES shows lent slots to this client. Only Redisson needs them, but it does
// not name itself. For another library, a lent slot would only add a hop and a node that can fail.
func (s *Session) seesLentSlots() bool {
	library := strings.ToLower(s.info.library())
	return s.Conn.Cluster && (library == "" || strings.Contains(library, "redisson"))
}

// borrows reports whether CLUSTER NODES may have told this client that the slot is lent to this node.
func (s *Session) borrows(slot uint16) bool {
	return slot >= operator.FirstLendableSlot && s.seesLentSlots() && operator.Borrower(slot) == s.h.Cluster.Topology().Self
}

// redirection returns the MOVED error for a command whose keys are all led by other nodes, or "" to
// execute it here. A node that leads one of the keys executes the whole command. A transaction
// stays on the node where it began.
func (s *Session) redirection(row *command.Row, args [][]byte) string {
	if !row.HasKeys || s.txn.interactive != nil || len(s.txn.watched) > 0 || s.txn.multi != nil && len(s.txn.multi.requests) > 0 {
		return ""
	}
	s.h.Stats.NoteRouting()
	first, last, step := row.KeyPositions(args)
	to, slot := "", uint16(0)
	for i := first; i <= last; i += step {
		at := op.Slot(op.DB(0).Qualify(args[i]))
		addr := s.h.Cluster.Redirect(at)
		if addr == "" || s.hasReplica(row, at) || s.borrows(at) {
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
