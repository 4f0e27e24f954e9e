package commands

import (
	"fmt"
	"sync/atomic"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
)

// Most Redis libraries keep a connection after CLUSTERDOWN, so a node that is cut off from the majority can close
// its connections. It keeps those with bound leases: if no node has a majority, the client cannot bind its lease
// elsewhere. It also keeps new connections that only inspect or administer the node.

var errCutOff = fmt.Errorf("%w: this node is cut off from the majority and closes the connection", router.ErrClusterDown)

// sessionCutOff is the progress of a session toward its closing.
type sessionCutOff struct {
	// needsCluster is set by a command that arrives while the node is cut off.
	needsCluster atomic.Bool
	// due is set once the connection should close.
	due atomic.Bool
	// askedRole is set by a ROLE that arrives while the node is cut off.
	askedRole bool
	// dismissed is set by Session.Dismissed. It outlasts the outage, so that no command runs after a refused one.
	dismissed bool
}

// SetCutOff reports whether the node is cut off. The caller repeats the call for as long as it is, and each call
// closes the connections that have needed the cluster since the previous one.
func (h *Handler) SetCutOff(cutOff bool) {
	was := h.cutOff.Swap(cutOff)
	if !cutOff {
		return
	}
	for _, s := range h.clients.all() {
		if was && !s.cutOff.needsCluster.Load() && !s.cutOff.due.Load() {
			continue
		}
		s.cutOff.due.Store(true)
		if b := s.block.blocked.Load(); b != nil && !b.bindsLeases {
			b.ctx.cancel(errCutOff)
		}
		if s.Conn.Wake != nil {
			s.Conn.Wake()
		}
	}
}

// Dismissed reports whether the connection must close once the commands that have arrived are answered. Only the
// connection's goroutine may call it.
func (s *Session) Dismissed() bool {
	if s.cutOff.due.Load() && s.h.cutOff.Load() && !s.bindsLeases() {
		s.cutOff.dismissed = true
	}
	return s.cutOff.dismissed
}

// refuseCutOff answers a command of a dismissed session at once, and reports whether it did. The first commands of
// a new connection still wait for a leader, which may just have returned. That excludes a client that has checked its
// master with ROLE: Ruby's redis-client would time out first, and then reconnect without asking the Sentinels.
// A subscription is never refused, because libraries restore only those that were confirmed.
func (s *Session) refuseCutOff(x *execution, row *command.Row) bool {
	// The slot map is outdated. Jedis asks its seed nodes in order, and would keep the first answer for ever.
	if s.Conn.Cluster && s.h.cutOff.Load() && row.FullName() == "cluster|slots" {
		s.cutOff.needsCluster.Store(true)
		s.refuse(x, row, command.ErrorText(errCutOff))
		return true
	}
	if s.h.cutOff.Load() && row.Name == "role" {
		s.cutOff.askedRole = true
	}
	if !s.cutOff.dismissed && (!s.h.cutOff.Load() || row.Has("admin")) || reachesNoData(row) {
		return false
	}
	if s.cutOff.askedRole {
		s.cutOff.due.Store(true)
	}
	dismissed := false
	if s.cutOff.due.Load() {
		s.flush(x) // An earlier command may bind a lease.
		dismissed = s.Dismissed()
	}
	s.cutOff.needsCluster.Store(true)
	queued := s.txn.multi != nil && row.Direct == nil
	if !dismissed || queued || allowedWhileSubscribed(row) {
		return false
	}
	s.refuse(x, row, command.ErrorText(errCutOff))
	return true
}
