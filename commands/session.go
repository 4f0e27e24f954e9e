package commands

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// Session is the state of one connection. Only the connection's goroutine may call Serve, Resume
// and Close. The state that other goroutines read is atomic or guarded by a mutex.
type Session struct {
	h    *Handler
	conn Conn

	auth     sessionAuth
	audit    sessionAudit
	txn      sessionTxn
	pubsub   sessionPubSub
	tracking sessionTracking
	info     clientInfo
	memory   sessionMemory

	batch     batch
	suspended *blockedCommand                // the blocked command that Resume continues
	blocked   atomic.Pointer[blockedCommand] // the blocked command, for other goroutines; nil if none

	replicas   *router.ReplicaSession // non-nil after READONLY on the cluster port
	leases     *lessor.Connection     // non-nil after LEASE GRANT ... CONNECTION
	backup     backup.Stream          // non-nil after BACKUP OPEN
	replyMode  *replyMode             // non-nil after CLIENT REPLY OFF or SKIP
	shipped    *shippedRun            // non-nil if the session only executes a command of another node
	monitoring bool                   // in MONITOR mode
	inDoubt    bool                   // a command among those that Serve received has ended with UNCERTAIN
	closing    bool                   // the connection closes after the pending replies
	killed     atomic.Bool            // another goroutine has closed the connection
}

// execution is the state of one call of Serve or Resume.
type execution struct {
	ctx   context.Context
	w     *resp.Writer
	args  [][]byte  // the current command
	began time.Time // the start of the next latency measurement
}

// Request is a command as received from the client.
type Request struct {
	Args    [][]byte // the command name and its arguments
	Refused string   // set instead of Args: the error for a command discarded as too large
}

// Serve executes pipelined commands in order and writes one reply for each, stopping after QUIT.
// The session keeps the arguments but not the slice cmds. Serve returns false if the connection
// must close after the replies are sent.
func (s *Session) Serve(ctx context.Context, cmds []Request, w *resp.Writer) bool {
	x := &execution{ctx: ctx, w: w, began: s.h.now()}
	w.OnError(s.noteError)
	s.inDoubt = false
	s.info.seen.Store(x.began.UnixMilli())
	return s.serve(x, cmds)
}

// serve executes commands until one closes the session or suspends it.
func (s *Session) serve(x *execution, cmds []Request) bool {
	for i := range cmds {
		if s.closing {
			break
		}
		x.args = cmds[i].Args
		switch {
		case s.replyMode != nil:
			s.replyMode.serve(s, x, cmds[i].Refused)
		case len(x.args) > 0:
			s.dispatch(x)
		default:
			s.reject(x, cmds[i].Refused)
			s.txn.noteRefusal(cmds[i].Refused)
		}
		if s.suspended != nil {
			s.suspended.rest = slices.Clone(cmds[i+1:])
			return true
		}
	}
	s.flush(x)
	s.txn.command = commandLine{}
	s.info.proto.Store(int32(x.w.Proto()))
	s.info.watches.Store(int32(len(s.txn.watched)))
	return !s.closing
}

// Close ends the session. It discards queued commands and watches and rolls back an open
// transaction.
func (s *Session) Close() {
	s.txn.discardMulti()
	s.txn.rollback()
	s.pubsub.unsubscribeAll()
	s.leaveMonitor()
	s.tracking.disable()
	if s.leases != nil {
		s.h.lessor.Unbind(s.leases)
	}
	s.closeBackup()
	s.h.clients.remove(s)
}

// dispatch resolves and authorizes the current command and passes it to execute.
func (s *Session) dispatch(x *execution) {
	row, _, err := s.h.table.resolve(x.args)
	if err != "" {
		s.reject(x, err)
		return
	}
	s.info.command.Store(row)
	if s.waitForUnpause(x, row) {
		return
	}
	if denied := s.auth.authorize(row, x.args); denied != "" {
		row.stats.Reject()
		s.reject(x, denied)
		return
	}
	if s.memory.Account.UnderPressure() && retainsMemory(row) {
		s.reject(x, errorText(router.MemoryError(memory.ErrExhausted)))
		return
	}
	if s.pubsub.subscribedInRESP2(x.w) && !row.allowedWhileSubscribed() {
		s.reject(x, subscribedModeError(row))
		return
	}
	if s.txn.multi != nil && row.has("no_multi") {
		s.reject(x, errNoMulti)
		return
	}
	if s.txn.interactive != nil && row.has("no_multi") {
		s.add(x, request{err: "ERR " + strings.ToUpper(row.fullName()) + " inside BEGIN is not allowed"})
		return
	}
	if s.conn.Cluster {
		if to := s.redirection(row, x.args); to != "" {
			s.reject(x, to)
			return
		}
	}
	if monitors := &s.h.stats.Monitors; monitors.Active() && !row.has("admin") {
		if row.Name == "reset" {
			s.leaveMonitor() // RESET ends MONITOR mode, so its sender does not see it
		}
		monitors.Feed(s.h.now(), int(s.database()), s.conn.Remote, x.args)
	}
	s.execute(x, row)
	if k := s.tracking.state.Load(); k != nil && k.caching != 0 {
		k.expireCaching(s, row)
	}
}

// execute runs a direct command at once. Any other command is parsed and goes to the MULTI queue,
// the interactive transaction or the batch.
func (s *Session) execute(x *execution, row *Command) {
	s.txn.command = commandLine{row, x.args, s.database()}
	if row.direct != nil {
		s.flush(x)
		if s.inDoubt && row.Name == "exec" {
			s.reject(x, errAfterUncertain)
			return
		}
		mark := x.w.Len()
		row.direct(s, x)
		s.txn.releaseEnded()
		s.advanceReplicaSession()
		s.recordCalls(x, x.args, request{row: row, failed: isError(x.w, mark)})
		if row.Name == "exec" {
			s.sendIfLarge(x)
		}
		return
	}
	r := s.parse(s.txn.command)
	r.row = row
	r.reads = s.tracking.reads(row, x.args)
	if s.txn.multi != nil {
		s.txn.enqueue(x, row, r)
		return
	}
	if r.selects != nil {
		s.info.db.Store(uint32(*r.selects))
	}
	if s.txn.interactive != nil {
		s.txn.runInteractive(x, new(r))
		s.advanceReplicaSession()
		return
	}
	s.add(x, r)
}

// reject replies with an error to a command that is not executed. Inside MULTI this makes EXEC
// fail. A rejected EXEC discards the transaction.
func (s *Session) reject(x *execution, err string) {
	if err == "" {
		err = errSyntax
	}
	if s.txn.multi != nil {
		s.txn.multi.broken = true
	}
	if len(x.args) > 0 && equalFold(x.args[0], "EXEC") {
		s.flush(x)
		s.txn.discardMulti()
		s.txn.releaseEnded()
		err = "EXECABORT Transaction discarded because of: " + strings.TrimPrefix(err, "ERR ")
	}
	s.add(x, request{err: err})
}

func (s *Session) parse(line commandLine) request {
	row := line.row
	p := parser{h: s.h, s: s, row: row, db: line.db}
	p.args = p.qualifyKeys(line.args)[row.words():]
	if row.MinVersion > op.Oldest && !p.require(row.MinVersion, strings.ToUpper(strings.ReplaceAll(row.fullName(), "|", " "))) {
		return request{err: p.err}
	}
	r := row.parse(&p)
	if p.err != "" {
		return request{err: p.err}
	}
	if p.emptyName {
		r.answerEmptyNames()
	}
	if row.Audit != nil {
		return s.audit.wrap(line, new(r))
	}
	return r
}

// drainPushes places pending pushed messages before the next reply. After that reply the client may
// no longer expect them, or may expect another protocol version. Call it only between replies.
func (s *Session) drainPushes() {
	if s.conn.Collect != nil {
		s.conn.Collect()
	}
}

// Listening reports whether the client waits for messages or has bound leases to its connection,
// and is therefore exempt from the idle timeout. Only the connection's goroutine may call it.
func (s *Session) Listening() bool {
	return s.monitoring || s.leases != nil && s.h.lessor.Binds(s.leases) || s.pubsub.sub != nil && s.pubsub.total() > 0
}

// Unauthenticated reports whether the client still has to authenticate. Only the connection's
// goroutine may call it.
func (s *Session) Unauthenticated() bool { return !s.auth.authenticated() }

// kill closes the connection from another goroutine. The session disappears from the client list
// immediately.
func (s *Session) kill() {
	if s.conn.Kill != nil {
		s.killed.Store(true)
		s.conn.Kill()
	}
}

// runOrQueue runs a session command immediately, or queues it inside MULTI.
func (s *Session) runOrQueue(x *execution, run func(w *resp.Writer)) {
	if s.txn.multi != nil {
		row, _, _ := s.h.table.resolve(x.args)
		s.txn.enqueue(x, row, request{local: func(c *call) { run(c.w) }})
		return
	}
	run(x.w)
}

func (s *Session) leaveMonitor() {
	if s.monitoring {
		s.monitoring = false
		s.h.stats.Monitors.Remove(s.conn.ID)
	}
}
