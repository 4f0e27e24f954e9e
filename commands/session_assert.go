package commands

import (
	"cmp"
	"context"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// In MULTI and scripts, an error of a command leaves the rest of the transaction in effect. Any error of LOCKASSERT ends the
// transaction instead, even a READONLY one. Otherwise a malformed token or a missing permission would let the writes commit
// without their fence.

const assertCommand = "LOCKASSERT"

func isAssertion(args [][]byte) bool {
	return len(args) > 0 && command.EqualFold(args[0], assertCommand)
}

// failedAssertion ends a script or an EXEC without effect. Its reply becomes theirs.
type failedAssertion struct{ reply resp.Error }

func (e failedAssertion) Error() string { return string(e.reply) }
func (e failedAssertion) Unwrap() error { return e.reply }

// noteFailedAssertion keeps the open transaction, if there is one, from committing.
func (t *sessionTxn) noteFailedAssertion(reply string) {
	if t.multi != nil {
		t.multi.broken = true
	}
	if t.interactive != nil {
		t.doomed = cmp.Or(t.doomed, conflictReply(reply), reply)
	}
}

// assertBeforeSideEffects runs the assertions of a queue in advance if it has a command such as ACL SETUSER, whose
// effect no rollback undoes.
func (q *multiQueue) assertBeforeSideEffects(ctx context.Context, c *command.Call) error {
	sideEffects := false
	for i, l := range q.lines {
		sideEffects = sideEffects || l.row == nil || !l.row.RunsAnywhere() && !l.publishes()
		if sideEffects && isAssertion(l.args) {
			if _, err := c.All(ctx, q.requests[i].Ops); err != nil {
				return err
			}
		}
	}
	return nil
}

// assertionError returns the error of the assertion that has failed known operations, or nil if none has.
func assertionError(ops []op.Op, results []op.Result) error {
	for i := range results {
		if results[i].Status == op.NotHeld {
			return command.NotHeld(ops[i].(*op.LockHeld))
		}
	}
	return nil
}

// Failed aborts the script if the command is an assertion.
func (h *scriptHost) Failed(name, reply string) error {
	if !strings.EqualFold(name, assertCommand) {
		return nil
	}
	h.noteFailedAssertion(reply)
	return failedAssertion{resp.Error(reply)}
}

// noteFailedAssertion also ends an interactive transaction around the script. An open MULTI is not the script's: a
// pipelined script may run while the commands of a later MULTI are queued.
func (h *scriptHost) noteFailedAssertion(reply string) {
	if h.s.txn.interactive != nil {
		h.s.txn.noteFailedAssertion(reply)
	}
}
