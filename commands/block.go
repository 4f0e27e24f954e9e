package commands

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// Cancellation causes of CLIENT UNBLOCK.
var (
	errUnblockTimeout = errors.New("unblocked as a timeout")
	errUnblockError   = resp.Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
)

// blockedCommand is a command that is waiting for an outcome. Earlier commands of its pipeline have
// been answered; later ones wait.
type blockedCommand struct {
	ctx         *waitContext
	out         op.Outcome
	write       func(x *execution, out op.Outcome)
	args        [][]byte
	began       time.Time
	grants      bool      // see command.Wait
	slice       bool      // see command.Wait
	muted       bool      // CLIENT REPLY suppresses the reply
	bindsLeases bool      // leases are bound to the connection
	closeText   string    // see closeWithoutReply
	rest        []Request // the remaining commands of the pipeline

	ready atomic.Bool // out is set, but Resume may have to wait until the client reads earlier replies
}

// sessionBlock suspends a session while one of its commands waits.
type sessionBlock struct {
	s         *Session
	suspended *blockedCommand                // the blocked command that Resume continues
	blocked   atomic.Pointer[blockedCommand] // the blocked command, for other goroutines; nil if none
	muted     bool                           // the reply that is being written will be discarded
	// lastSlice closes the connection when a slice of a lock wait ends without a grant. See Crowd.
	lastSlice atomic.Bool
}

// perform executes a request that may wait.
func (sb *sessionBlock) perform(x *execution, r command.Request, received time.Time) {
	offset := x.w.Len()
	sb.s.tracking.remember(r)
	wait, err := r.Block(x.ctx, sb.s.NewCall(x.w), received)
	if wait != nil && wait.EndsOnInput && x.followed {
		err = wait.Finish(x.ctx, sb.s.NewCall(x.w), op.Outcome{})
		wait = nil
	}
	sb.s.AdvanceReplicaSession()
	if wait == nil {
		sb.s.complete(x, &r, offset, err)
		sb.s.sendIfDue(x)
		return
	}
	sb.suspend(x, wait.Timeout, wait.Begin, &blockedCommand{grants: wait.Grants, slice: wait.Slice, write: func(x *execution, out op.Outcome) {
		offset := x.w.Len()
		err := wait.Finish(x.ctx, sb.s.NewCall(x.w), out)
		sb.s.AdvanceReplicaSession()
		x.began = sb.s.h.Now() // The wait is not part of the command's latency.
		sb.s.complete(x, &r, offset, err)
		sb.s.tracking.confirmBlocked(r.Row, x.args)
	}})
	if b := sb.suspended; wait.EndsOnInput && sb.s.Conn.OnInput != nil {
		sb.s.Conn.OnInput(func() { b.ctx.end(context.DeadlineExceeded, nil) })
	}
}

// suspend suspends the session for at most d. begin is as in command.Wait. The caller sets b.write,
// which writes the reply, b.grants and b.slice.
func (sb *sessionBlock) suspend(x *execution, d time.Duration, begin func(ctx context.Context, done func(op.Outcome)), b *blockedCommand) {
	sb.s.flush(x)
	b.ctx, b.args, b.began, b.muted = newWaitContext(d), x.args, x.began, sb.s.replyMode != nil
	b.bindsLeases = sb.s.bindsLeases()
	sb.blocked.Store(b)
	if sb.s.Conn.Suspend == nil {
		stop := context.AfterFunc(x.ctx, func() { b.ctx.cancel(nil) })
		defer stop()
		got := make(chan op.Outcome, 1)
		begin(b.ctx, func(out op.Outcome) { got <- out })
		b.out = <-got
		sb.finish(x, b)
		return
	}
	sb.suspended = b
	resume := sb.s.Conn.Suspend(b.ctx.cancel)
	begin(b.ctx, func(out op.Outcome) {
		b.out = out
		b.ready.Store(true)
		resume()
	})
}

// finish writes the reply of a blocked command. If the wait has failed because the client
// has gone, or the node stops or is cut off, it closes the connection instead, as Redis does. Client libraries
// reconnect after that, but some treat an error reply as fatal.
func (sb *sessionBlock) finish(x *execution, b *blockedCommand) {
	sb.blocked.Store(nil)
	why := b.ctx.cancelCause()
	b.ctx.cancel(nil)
	refused := b.grants && b.out.Err == nil && b.out.Status == op.OK && !b.out.Done
	switch {
	case why == nil || !refused && !errors.Is(b.out.Err, router.ErrTryAgain):
	case why == errUnblockTimeout:
		b.out = op.Outcome{}
	case why == errUnblockError:
		b.out.Err = why
	}
	offset := x.w.Len()
	sb.muted = b.muted
	b.write(x, b.out)
	sb.muted = false
	interrupted := why != nil && why != errUnblockTimeout && why != errUnblockError
	failed := interrupted && command.IsError(x.w, offset)
	moves := refused && b.slice && sb.lastSlice.Load()
	if failed || moves {
		x.w.Truncate(offset)
		sb.s.closeWithoutReply(x, b.closeText)
	}
	if b.muted {
		x.w.Truncate(offset)
	}
	sb.s.sendIfDue(x)
}

// closeWithoutReply closes the connection. Only a client that has closed its sending half gets closeText, because
// a connected library could take it for a reply and would not reconnect.
func (s *Session) closeWithoutReply(x *execution, closeText string) {
	if closeText != "" && (gateOwner{s}).Gone() {
		x.w.Raw([]byte(closeText))
	}
	s.closing = true
}

// active reports whether the session has a blocked command.
func (sb *sessionBlock) active() bool { return sb.blocked.Load() != nil }

// cancel ends the wait of the blocked command and reports whether there was one.
func (sb *sessionBlock) cancel(why error) bool {
	b := sb.blocked.Swap(nil)
	if b == nil {
		return false
	}
	if b.grants {
		b.ctx.end(context.DeadlineExceeded, why)
	} else {
		b.ctx.cancel(why)
	}
	return true
}

// Resume writes the reply of the blocked command and serves the rest of its pipeline. See
// server.Session.
func (s *Session) Resume(ctx context.Context, w *resp.Writer) bool {
	s.serving.Store(true)
	defer s.serving.Store(false)
	b := s.block.suspended
	s.block.suspended = nil
	x := &execution{ctx: ctx, w: w, began: b.began, args: b.args, followed: len(b.rest) > 0}
	s.block.finish(x, b)
	if s.block.suspended != nil { // the command blocked again
		s.block.suspended.rest = b.rest
		s.endPipeline()
		return true
	}
	return s.serve(x, b.rest)
}
