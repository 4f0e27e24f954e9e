package commands

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/resp"
)

// Session is the state of one connection. Serve and Close belong to the connection's goroutine; what other sessions see of it
// (CLIENT LIST) is guarded.
type Session struct {
	h    *Handler
	conn Conn

	auth     sessionAuth
	txn      sessionTxn
	pubsub   sessionPubSub
	tracking sessionTracking
	info     clientInfo

	batch     batch
	suspended *blocked                // the blocked command that Resume continues
	waits     atomic.Pointer[blocked] // the blocked command, for other goroutines; nil if none

	replicas   *router.ReplicaSession // non-nil after READONLY on the cluster port
	mute       *mute                  // non-nil after CLIENT REPLY OFF or SKIP
	monitoring bool                   // in MONITOR mode
	closing    bool                   // the connection closes after the pending replies
	wasCut     atomic.Bool            // another goroutine has closed the connection
}

// execution is one Serve under way.
type execution struct {
	ctx   context.Context
	w     *resp.Writer
	args  [][]byte  // of the command that is being looked at
	began time.Time // when what is executed next began
}

// Request is a command as it arrived.
type Request struct {
	Args    [][]byte // the name and the arguments
	Refused string   // instead of Args: the error for a command that was thrown away, because it was too large
}

// Serve executes commands that arrived together, in order, and writes exactly one reply for each, up to a QUIT. The
// arguments are the session's from then on, the slice cmds is not. It returns false when the connection is to be closed
// after the replies are sent.
func (s *Session) Serve(ctx context.Context, cmds []Request, w *resp.Writer) bool {
	x := &execution{ctx: ctx, w: w, began: s.h.now()}
	w.OnError(s.h.recordError)
	s.info.seen.Store(x.began.UnixMilli())
	return s.serve(x, cmds)
}

// serve executes commands up to a QUIT, or one that blocks and is resumed later.
func (s *Session) serve(x *execution, cmds []Request) bool {
	for i := range cmds {
		if s.closing {
			break
		}
		x.args = cmds[i].Args
		switch {
		case s.mute != nil:
			s.mute.serve(s, x, cmds[i].Refused)
		case len(x.args) > 0:
			s.accept(x)
		default:
			s.reject(x, cmds[i].Refused)
		}
		if s.suspended != nil {
			s.suspended.rest = slices.Clone(cmds[i+1:])
			return true
		}
	}
	s.flush(x)
	s.info.proto.Store(int32(x.w.Proto()))
	s.info.watches.Store(int32(len(s.txn.watched)))
	return !s.closing
}

// Close ends the session. What was queued, watched or written since BEGIN is dropped; nothing of it has taken effect.
func (s *Session) Close() {
	s.txn.dropTransaction()
	s.txn.rollback()
	s.pubsub.dropSubscriptions()
	s.leaveMonitor()
	s.tracking.untrack()
	s.h.clients.remove(s)
}

// accept takes one command: to the batch, to the queue of MULTI, or executes it.
func (s *Session) accept(x *execution) {
	row, skip, err := s.h.table.resolve(x.args)
	if err != "" {
		s.reject(x, err)
		return
	}
	s.info.command.Store(row)
	if s.holdBack(x, row) {
		return
	}
	if denied := s.auth.admit(row, x.args); denied != "" {
		row.stats.Reject()
		s.reject(x, denied)
		return
	}
	if s.pubsub.listensInRESP2(x.w) && !row.mayWhileListening() {
		s.reject(x, onlyListensText(row))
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
		monitors.Feed(s.h.now(), s.conn.Remote, x.args)
	}
	s.execute(x, row, skip)
	if k := s.tracking.cache.Load(); k != nil && k.given != 0 {
		k.spent(s, row)
	}
}

// execute has an admitted command take its turn.
func (s *Session) execute(x *execution, row *Command, skip int) {
	if row.direct != nil {
		s.flush(x)
		mark := x.w.Len()
		row.direct(s, x)
		s.renew()
		s.took(x, x.args, request{row: row, failed: isError(x.w, mark)})
		return
	}
	r := s.parse(row, x.args[skip:])
	r.row = row
	r.reads = s.tracking.reads(row, x.args)
	if s.txn.multi != nil {
		s.txn.enqueue(x, row, r)
		return
	}
	if s.txn.interactive != nil {
		s.txn.inTxn(x, &r)
		s.renew()
		return
	}
	s.add(x, r)
}

// reject answers a command that is none. Inside MULTI it breaks the transaction; an EXEC with arguments ends it.
func (s *Session) reject(x *execution, err string) {
	if err == "" {
		err = errSyntax
	}
	if s.txn.multi != nil {
		s.txn.multi.broken = true
	}
	if len(x.args) > 0 && equalFold(x.args[0], "EXEC") {
		s.flush(x)
		s.txn.dropTransaction()
		err = "EXECABORT Transaction discarded because of: " + strings.TrimPrefix(err, "ERR ")
	}
	s.add(x, request{err: err})
}

func (s *Session) parse(row *Command, args [][]byte) request {
	p := parser{h: s.h, row: row, args: args}
	r := row.parse(&p)
	if p.err != "" {
		return request{err: p.err}
	}
	return r
}

// collect has messages that came before sent before the reply that comes next, for behind it the client does not expect them, or not in
// their form. No reply may be half written.
func (s *Session) collect() {
	if s.conn.Collect != nil {
		s.conn.Collect()
	}
}

// Listening tells whether messages may come at any time: the client may be silent as long as it likes. Only the connection's
// goroutine may call it.
func (s *Session) Listening() bool {
	return s.monitoring || s.pubsub.sub != nil && s.pubsub.allSubscriptions() > 0
}

// Unauthenticated tells whether the client still has to say who it is. Only the connection's goroutine may call it.
func (s *Session) Unauthenticated() bool { return !s.auth.authenticated() }

// cut closes the connection from outside. It is gone for who looks at the connections from then on.
func (s *Session) cut() {
	if s.conn.Kill != nil {
		s.wasCut.Store(true)
		s.conn.Kill()
	}
}

// now runs a command that acts on the session right away; inside MULTI it takes its turn.
func (s *Session) now(x *execution, run func(w *resp.Writer)) {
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
