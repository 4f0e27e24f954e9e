package commands

import (
	"cmp"
	"fmt"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
)

// A node that starts without a majority admits clients under the users that it last knew, which the
// cluster may have replaced. Such a session is unconfirmed. It can inspect the node, but its other
// commands wait until the node has compared its users with the cluster's.

// usersCheck is the comparison of the users with which the node started and those of its cluster.
type usersCheck struct {
	timeout  time.Duration // for which commands wait
	done     chan struct{} // closed when the result is known; nil if the node needs no check
	outdated bool          // the result
}

func newUsersCheck(timeout time.Duration) usersCheck {
	if timeout == 0 {
		return usersCheck{}
	}
	return usersCheck{timeout: timeout, done: make(chan struct{})}
}

func (c *usersCheck) pending() bool {
	select {
	case <-c.done:
		return false
	default:
		return c.done != nil
	}
}

// ConfirmUsers reports that the node has loaded the current users of its cluster. If the earlier ones
// were outdated, it closes all connections. It must be called once, and only with Options.UsersTimeout.
func (h *Handler) ConfirmUsers(outdated bool) {
	if outdated {
		h.CloseClients()
	}
	h.usersCheck.outdated = outdated
	close(h.usersCheck.done)
}

var errUsersUnconfirmed = fmt.Errorf("%w: this node has not reached a majority since it started, so it cannot confirm its users",
	router.ErrClusterDown)

const errUsersOutdated = "NOAUTH the users changed while this node was down; connect again"

// awaitConfirmation reports whether an unconfirmed session may execute a command. Otherwise it has
// replied with an error.
func (s *Session) awaitConfirmation(x *execution, row *command.Row) bool {
	queued := s.txn.multi != nil && row.Direct == nil
	if queued || reachesNoData(row) {
		return true
	}
	s.flush(x)
	check := &s.h.usersCheck
	if check.pending() && !x.waitedForUsers { // The commands of a pipeline share one timeout.
		x.waitedForUsers = true
		select {
		case <-check.done:
		case <-s.h.after(check.timeout):
		case <-x.ctx.Done():
		}
	}
	refusal := command.ErrorText(errUsersUnconfirmed)
	switch {
	case check.pending():
	case check.outdated:
		refusal, s.closing = errUsersOutdated, true
	default:
		s.auth.unconfirmed = false
		return true
	}
	s.refuse(x, row, refusal)
	return false
}

// refuse is like reject, but EXEC gets the error unchanged, so that the client sees a fault of the node.
func (s *Session) refuse(x *execution, row *command.Row, refusal string) {
	if row.Name == "exec" {
		s.txn.discardMulti()
		s.txn.releaseEnded()
	} else if s.txn.multi != nil {
		s.txn.multi.broken = true
	}
	row.Stats.Reject()
	s.add(x, command.Request{Err: refusal})
}

// reachesNoData reports whether a command only concerns the connections or the status of the node.
func reachesNoData(row *command.Row) bool {
	switch cmp.Or(row.Parent, row.Name) {
	case "ping", "echo", "hello", "auth", "select", "quit", "reset", "asking", "readonly", "readwrite", "multi", "discard",
		"info", "time", "role", "command", "slowlog", "latency":
		return true
	case "client":
		return row.Name != "tracking"
	case "cluster":
		return row.Name != "countkeysinslot" && row.Name != "getkeysinslot"
	case "config":
		return row.Name == "get"
	case "acl":
		return row.Name == "whoami"
	}
	return false
}
