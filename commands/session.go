package commands

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// Session is the state of one connection. Only the connection's goroutine may call Serve, Resume
// and Close. The state that other goroutines read is atomic or guarded by a mutex.
type Session struct {
	command.Client
	h *Handler

	auth      sessionAuth
	admission sessionAdmission
	audit     sessionAudit
	block     sessionBlock
	cutOff    sessionCutOff
	txn       sessionTxn
	pubsub    sessionPubSub
	tracking  sessionTracking
	info      clientInfo
	pipeline  writingPipeline

	execution execution         // of the current call of Serve
	onError   func(text string) // noteError, which would otherwise be allocated for each call of Serve
	batch     batch

	directExecution *execution  // set while a direct command runs
	replyMode       *replyMode  // non-nil after CLIENT REPLY OFF or SKIP
	shipped         *shippedRun // non-nil during a command of another node, or a step
	monitoring      bool        // in MONITOR mode
	ownClient       bool        // it has named itself as one of Kahuna's, or has sent HELLO with REPLYTIME
	inDoubt         bool        // a command among those that Serve received has ended with UNCERTAIN
	closing         bool        // the connection closes after the pending replies
	killed          atomic.Bool // another goroutine has closed the connection
	serving         atomic.Bool // Serve or Resume is running, and does not wait for the socket

	sendTime atomic.Int64 // the time.Duration spent in sendReplies since Serve was last called
}

// execution is the state of one call of Serve or Resume.
type execution struct {
	ctx   context.Context
	w     *resp.Writer
	args  [][]byte  // the current command
	began time.Time // the start of the next latency measurement

	followed       bool // further commands have arrived with the current one
	waitedForUsers bool // a command has waited for Handler.ConfirmUsers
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
	x := &s.execution
	*x = execution{ctx: ctx, w: w, began: s.h.Now()}
	w.OnError(s.onError)
	s.inDoubt = false
	s.info.seen.Store(x.began.UnixMilli())
	s.sendTime.Store(0)
	s.serving.Store(true)
	defer s.serving.Store(false)
	s.drainPushes() // A client may send PING to learn of all earlier invalidations.
	keep := s.serve(x, cmds)
	x.args = nil // An idle session must not keep its last command in memory.
	return keep
}

// serve executes commands until one closes the session or suspends it.
func (s *Session) serve(x *execution, cmds []Request) bool {
	x.ctx = s.Work.Context(x.ctx)
	s.Work.BeginBatch()
	s.Watches.ForgetPresent()
	s.admission.beginBatch(x)
	defer s.admission.endBatch()
	defer s.endPipeline()
	for i := range cmds {
		if s.closing {
			break
		}
		x.args, x.followed = cmds[i].Args, i+1 < len(cmds)
		s.admission.commands++
		switch {
		case s.replyMode != nil:
			s.replyMode.serve(s, x, cmds[i].Refused)
		case len(x.args) > 0:
			s.noteCase(x.args[0])
			s.dispatch(x)
		default:
			s.reject(x, cmds[i].Refused)
		}
		s.txn.endDoomed()
		if s.block.suspended != nil {
			s.block.suspended.rest = slices.Clone(cmds[i+1:])
			return true
		}
	}
	s.flush(x)
	s.txn.endDoomed()
	s.txn.expireFailedBegin(x)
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
	s.pipeline.end()
	s.pubsub.unsubscribeAll()
	s.Watches.Close()
	s.leaveMonitor()
	s.tracking.disable()
	if s.Leases != nil {
		s.h.Lessor.Unbind(s.Leases)
	}
	s.CloseBackup()
	s.admission.leave()
	s.info.reportUsage()
	s.h.clients.remove(s)
}

// dispatch resolves and authorizes the current command and passes it to execute.
func (s *Session) dispatch(x *execution) {
	row, err := s.h.Table.Resolve(x.args)
	if err != "" {
		if s.h.sentinel && s.h.Table.Find(x.args[0]) == nil {
			err += sentinelHint
		}
		s.reject(x, err)
		return
	}
	s.info.command.Store(row)
	if isBegin(row) {
		defer s.txn.noteBegin()
	}
	if refusal := s.admission.admit(row); refusal != "" {
		s.add(x, command.Request{Err: refusal})
		return
	}
	if s.waitForUnpause(x, row) {
		return
	}
	if denied := s.auth.authorize(row, x.args); denied != "" {
		row.Stats.Reject()
		s.reject(x, denied)
		return
	}
	if s.txn.refuseAfterFailedBegin(x, row) {
		return
	}
	if s.Memory.Account.UnderPressure() && retainsMemory(row) {
		s.reject(x, command.ErrorText(router.MemoryError(memory.ErrExhausted)))
		return
	}
	if s.pubsub.subscribedInRESP2(x.w) && !allowedWhileSubscribed(row) {
		s.reject(x, subscribedModeError(row))
		return
	}
	if s.txn.multi != nil && row.Has("no_multi") {
		s.reject(x, errNoMulti)
		return
	}
	if s.txn.interactive != nil && row.Has("no_multi") {
		s.add(x, command.Request{Err: "ERR " + strings.ToUpper(row.FullName()) + " inside BEGIN is not allowed"})
		return
	}
	if s.Conn.Cluster {
		if to := s.redirection(row, x.args); to != "" {
			s.reject(x, to)
			return
		}
	}
	if s.refuseCutOff(x, row) {
		return
	}
	if s.auth.unconfirmed && !s.awaitConfirmation(x, row) {
		return
	}
	if s.waitForSwitch(x, row) {
		return
	}
	if monitors := &s.h.Stats.Monitors; monitors.Active() && !row.Has("admin") {
		if row.Name == "reset" {
			s.leaveMonitor() // RESET ends MONITOR mode, so its sender does not see it
		}
		monitors.Feed(s.h.Now(), int(s.database()), s.auth.entry.Load(), s.Conn.Remote, x.args)
	}
	s.execute(x, row)
	if k := s.tracking.state.Load(); k != nil && k.caching != 0 {
		k.expireCaching(s, row)
	}
}

// execute runs a direct command at once. Any other command is parsed and goes to the MULTI queue,
// the interactive transaction or the batch.
func (s *Session) execute(x *execution, row *command.Row) {
	s.txn.command = commandLine{row, x.args, s.database()}
	if !row.IsWatch() {
		s.Watches.ForgetPresent()
	}
	if row.Direct != nil && s.batchDirect(x, row) {
		return
	}
	if row.Direct != nil {
		s.flush(x)
		if s.inDoubt && row.Name == "exec" {
			s.reject(x, errAfterUncertain)
			return
		}
		offset := x.w.Len()
		s.directExecution = x
		row.Direct(s.Host)
		s.directExecution = nil
		s.txn.releaseEnded()
		s.AdvanceReplicaSession()
		s.recordCalls(x, x.args, command.Request{Row: row, Failed: command.IsError(x.w, offset)})
		s.tracking.afterDirect(row, x.w)
		if row.Name == "exec" {
			s.sendIfDue(x)
		}
		return
	}
	r := s.parse(s.txn.command)
	r.Row = row
	r.Reads = s.tracking.reads(row, x.args)
	if s.txn.multi != nil {
		s.txn.enqueue(x, row, r)
		return
	}
	if r.Selects != nil {
		s.info.db.Store(uint32(*r.Selects))
	}
	if s.txn.interactive != nil {
		s.txn.runInteractive(x, new(r))
		s.AdvanceReplicaSession()
		return
	}
	if r.Lease != nil && r.Lease.OutsideTxn != nil {
		r = *r.Lease.OutsideTxn
		r.Row = row
	}
	s.add(x, r)
}

// reject replies with an error to a command that is not executed. Inside a transaction this makes EXEC or
// COMMIT fail. A rejected EXEC discards the transaction.
func (s *Session) reject(x *execution, err string) {
	if err == "" {
		err = command.ErrSyntax
	}
	if s.txn.multi != nil {
		s.txn.multi.broken = true
	}
	if len(x.args) > 0 && command.EqualFold(x.args[0], "EXEC") {
		s.flush(x)
		s.txn.discardMulti()
		s.txn.releaseEnded()
		err = discardedBecause(err)
	}
	s.add(x, command.Request{Err: err})
}

// discardedBecause returns the reply to an EXEC that was refused with an error.
func discardedBecause(err string) string {
	return "EXECABORT Transaction discarded because of: " + strings.TrimPrefix(err, "ERR ")
}

func (s *Session) parse(line commandLine) command.Request {
	row := line.row
	p := command.Parser{Client: &s.Client, Row: row, DB: line.db}
	p.Args = p.QualifyKeys(line.args)[row.Words():]
	if row.MinVersion > op.Oldest && !p.Require(row.MinVersion, commandName(row)) {
		return command.Request{Err: p.Err}
	}
	r := row.Parse(&p)
	if p.Err != "" {
		return command.Request{Err: p.Err}
	}
	if p.EmptyName {
		r.AnswerEmptyNames()
	}
	if row.Audit != nil {
		return s.audit.wrap(line, new(r))
	}
	return r
}

// drainPushes places pending pushed messages before the next reply. After that reply the client may
// no longer expect them, or may expect another protocol version. Call it only between replies.
func (s *Session) drainPushes() {
	if s.Conn.Collect != nil {
		s.Conn.Collect()
	}
}

// Listening reports whether the client waits for messages or has bound leases to its connection,
// and is therefore exempt from the idle timeout. Only the connection's goroutine may call it.
func (s *Session) Listening() bool {
	return s.monitoring || s.bindsLeases() || s.pubsub.total() > 0
}

func (s *Session) bindsLeases() bool { return s.Leases != nil && s.h.Lessor.Binds(s.Leases) }

// Unauthenticated reports whether the client still has to authenticate. Only the connection's
// goroutine may call it.
func (s *Session) Unauthenticated() bool { return !s.auth.authenticated() || s.admission.overLimit }

// kill closes the connection from another goroutine. The session disappears from the client list
// immediately.
func (s *Session) kill() {
	if s.Conn.Kill != nil {
		s.killed.Store(true)
		s.Conn.Kill()
	}
}

// runOrQueue runs a session command immediately, or queues it inside MULTI. Its reply is OK or the error.
func (s *Session) runOrQueue(x *execution, run func() error) {
	reply := func(c *command.Call) {
		command.OrError(c.W, func() error { return c.ReplyOKUnless(run()) })
	}
	if s.txn.multi != nil {
		s.txn.enqueue(x, s.txn.command.row, command.Request{Local: reply})
		return
	}
	reply(s.NewCall(x.w))
}

func (s *Session) leaveMonitor() {
	if s.monitoring {
		s.monitoring = false
		s.h.Stats.Monitors.Remove(s.Conn.ID)
	}
}

// retainsMemory reports whether a command leaves state in the session that no account covers.
func retainsMemory(row *command.Row) bool {
	switch row.Name {
	case "subscribe", "psubscribe", "ssubscribe", "monitor":
		return true
	}
	return false
}

// database returns the database to which the session's next command applies.
func (s *Session) database() op.DB {
	if s.txn.multi != nil {
		return s.txn.multi.db
	}
	return op.DB(s.info.db.Load())
}
