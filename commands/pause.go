package commands

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// CLIENT PAUSE delays all commands, or all writes, of this node's clients until its timeout or
// CLIENT UNPAUSE. Unlike in Redis, these two commands are never delayed themselves. Commands that
// are already running or blocked continue, and leases and keys still expire.

const errPauseMode = "ERR CLIENT PAUSE mode must be WRITE or ALL"

// errPauseCancelled ends a paused command when its client disconnects or is named by CLIENT
// UNBLOCK.
var errPauseCancelled = fmt.Errorf("%w: the command was cancelled while waiting for CLIENT PAUSE to end", router.ErrTryAgain)

const pauseMax = 365 * 24 * time.Hour

// pause is the CLIENT PAUSE state of a node.
type pause struct {
	on atomic.Bool // false if there is certainly no pause; avoids taking mu

	mu      sync.Mutex // guards the fields below
	until   time.Time
	all     bool
	active  context.Context // ends at CLIENT UNPAUSE; nil after that and before the first pause
	unpause context.CancelFunc
}

// begin starts a pause. As in Redis, an active pause can only become longer or broader.
func (p *pause) begin(now, until time.Time, all bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Before(p.until) {
		all = all || p.all
		if p.until.After(until) {
			until = p.until
		}
	}
	if p.active == nil {
		p.active, p.unpause = context.WithCancel(context.Background())
	}
	p.until, p.all = until, all
	p.on.Store(true)
}

// remaining returns how long a command must still wait, or 0 if it may run.
func (p *pause) remaining(now time.Time, writes bool) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !now.Before(p.until) {
		p.on.Store(false)
		return 0
	}
	if !p.all && !writes {
		return 0
	}
	return p.until.Sub(now)
}

// end ends the pause and resumes all paused commands.
func (p *pause) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active != nil {
		p.unpause()
	}
	p.until, p.active = time.Time{}, nil
	p.on.Store(false)
}

// wait calls resume once, when end is called or ctx ends. If end was already called, it calls
// resume immediately.
func (p *pause) wait(ctx context.Context, resume func()) {
	p.mu.Lock()
	active := p.active
	p.mu.Unlock()
	if active == nil {
		resume()
		return
	}
	stop := context.AfterFunc(active, resume)
	context.AfterFunc(ctx, func() {
		if stop() {
			resume()
		}
	})
}

// waitForUnpause blocks the command if a pause applies to it, and reports whether it did.
func (s *Session) waitForUnpause(x *execution, row *command.Row) bool {
	p := &s.h.pause
	if !p.on.Load() || row.Parent == "client" && (row.Name == "pause" || row.Name == "unpause") {
		return false
	}
	left := p.remaining(s.h.Now(), s.mayWrite(row, x.args))
	if left <= 0 {
		return false
	}
	s.waitDuring(x, p, left, "", s.dispatch)
	return true
}

// waitDuring blocks the command until p ends, for at most limit. It then calls proceed, unless the wait was cancelled.
// closeText is as in closeWithoutReply.
func (s *Session) waitDuring(x *execution, p *pause, limit time.Duration, closeText string, proceed func(*execution)) {
	begin := func(ctx context.Context, done func(op.Outcome)) {
		p.wait(ctx, func() {
			if ctx.Err() == context.Canceled {
				done(op.Outcome{Err: errPauseCancelled})
				return
			}
			done(op.Outcome{})
		})
	}
	s.block.suspend(x, limit, begin, &blockedCommand{closeText: closeText, write: func(x *execution, out op.Outcome) {
		if out.Err != nil {
			x.w.Error(command.ErrorText(out.Err))
			return
		}
		x.began = s.h.Now() // exclude the pause from the command's latency
		x.ctx = s.Work.Context(x.ctx)
		proceed(x)
		s.flush(x)
	}})
}

// mayWrite reports whether a command may write. That includes COMMIT, an EXEC with queued writes,
// and scripts without the no-writes flag.
func (s *Session) mayWrite(row *command.Row, args [][]byte) bool {
	switch row.Name {
	case "eval", "evalsha":
		return !declaresNoWrites(s.h.scripts, row.Name == "evalsha", args)
	case "publish", "spublish", "commit":
		return row.Parent == ""
	case "exec":
		return s.txn.multi != nil && slices.ContainsFunc(s.txn.multi.lines, func(l commandLine) bool { return s.mayWrite(l.row, l.args) })
	}
	return row.Has("write")
}

func parseClientPause(p *command.Parser) command.Request {
	timeout, mode := p.Next(), []byte("ALL")
	if p.More() {
		mode = p.Next()
		if !command.EqualFold(mode, "ALL") && !command.EqualFold(mode, "WRITE") {
			p.Fail(errPauseMode)
		}
	}
	p.End()
	ms := p.ToTimeout(timeout)
	d := time.Duration(min(ms, pauseMax.Milliseconds())) * time.Millisecond
	return command.Request{Local: func(c *command.Call) {
		now := c.Now()
		handlerOf(c.Host).pause.begin(now, now.Add(d), command.EqualFold(mode, "ALL"))
		c.W.SimpleString("OK")
	}}
}

func runClientUnpause(c *command.Call) {
	handlerOf(c.Host).pause.end()
	c.W.SimpleString("OK")
}
