package commands

import (
	"time"

	"kahuna/commands/command"
)

// The commands that a client has pipelined behind BEGIN must not run without their transaction, where LOCKASSERT would
// not fence them. If BEGIN fails, the session refuses them up to the end of the transaction or of the pipeline.

// errAfterFailedBegin does not begin with TRYAGAIN, because some libraries would then repeat the command by itself.
const errAfterFailedBegin = "ERR the BEGIN earlier in the pipeline has failed, so this command did not run; " +
	"nothing was changed, run the transaction again from BEGIN"

// A client can pause within its pipeline, so the session delays the last reply while it waits for more. It waits longer
// once a command has followed BEGIN.
const (
	waitAfterBegin = 10 * time.Millisecond
	waitInPipeline = 250 * time.Millisecond
)

func isBegin(row *command.Row) bool { return row.Name == "begin" && row.Parent == "" }

// noteBegin runs after the dispatch of BEGIN. A BEGIN that fails inside a transaction leaves the commands to that one.
func (t *sessionTxn) noteBegin() {
	paused := t.s.block.suspended != nil
	if !paused && t.interactive == nil && t.multi == nil {
		t.beginFailed, t.inputWait = true, waitAfterBegin
	}
}

// refuseAfterFailedBegin refuses a command that belongs to a failed BEGIN, and reports whether it did.
func (t *sessionTxn) refuseAfterFailedBegin(x *execution, row *command.Row) bool {
	if !t.beginFailed {
		return false
	}
	switch row.FullName() {
	case "commit", "rollback", "reset", "quit":
		t.beginFailed = false
		return false
	}
	t.inputWait = waitInPipeline
	t.s.refuse(x, row, errAfterFailedBegin)
	return true
}

// expireFailedBegin runs after the last command of Serve, and ends the refusals unless the pipeline continues. Input that
// arrives before the last reply is sent cannot come from a client that has read all its replies.
func (t *sessionTxn) expireFailedBegin(x *execution) {
	if !t.beginFailed {
		return
	}
	repliesSent := x.w.Len() == 0 && t.s.replyMode == nil
	if repliesSent || t.s.Conn.MoreInput == nil {
		t.beginFailed = t.s.truncated()
	} else {
		t.beginFailed = t.s.Conn.MoreInput(t.inputWait)
	}
}
