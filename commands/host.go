package commands

import (
	"context"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// host is the command.Host of a Session.
type host struct{ s *Session }

// sessionOf returns the session of a command that concerns the connection or the node.
func sessionOf(h command.Host) *Session { return h.(host).s }

func handlerOf(h command.Host) *Handler { return sessionOf(h).h }

// direct adapts the function of a command that acts on the session at once.
func direct(run func(s *Session, x *execution)) func(command.Host) {
	return func(h command.Host) {
		s := sessionOf(h)
		run(s, s.directExecution)
	}
}

func (h host) User() *acl.User { return h.s.auth.entry.Load().User() }

// Caller makes a user that may make backups an administrator, because it can pin history anyway.
func (h host) Caller() op.Caller {
	return op.Caller{User: []byte(h.s.auth.userName()), Admin: h.s.auth.mayRun("backup|to")}
}

func (h host) Reauthorize() error { return h.Authorize(h.s.txn.command.row, h.s.txn.command.args) }

func (h host) Authorize(row *command.Row, args [][]byte) error {
	if denied := h.s.auth.authorize(row, args); denied != "" {
		return resp.Error(denied)
	}
	return nil
}

func (h host) MayRun(name string) bool { return h.s.auth.mayRun(name) }

func (h host) Queuing() bool { return h.s.txn.multi != nil }

func (h host) ReadsPast() bool { return h.s.txn.interactive != nil && h.s.txn.past }

func (h host) Tracking() bool { return h.s.tracking.state.Load() != nil }

func (h host) SeesLentSlots() bool { return h.s.seesLentSlots() }

func (h host) Transact(ctx context.Context, c *command.Call, run func(coord.Doer) error) error {
	_, err := h.run(ctx, c, &coord.Job{Keys: h.s.txn.command.appendKeys(nil), Run: run})
	return err
}

func (h host) Atomic(ctx context.Context, c *command.Call, ops []op.Op) ([]op.Result, error) {
	out, err := h.run(ctx, c, &coord.Job{Ops: ops})
	return out.Results, err
}

// run runs the job of the current command.
func (h host) run(ctx context.Context, c *command.Call, job *coord.Job) (coord.Outcome, error) {
	if c.Ships {
		job.Encode = func() []byte { return h.s.encodeShipment(c.W.Proto(), false, h.s.txn.command) }
	}
	return h.s.txn.transact(ctx, job)
}

func (h host) Background() *command.Call {
	s := h.s.h.OpenLocal(command.Conn{Remote: h.s.Conn.Remote}, h.s.auth.entry.Load())
	s.info.setName(h.s.info.getName())
	s.txn.command = h.s.txn.command
	return s.NewCall(&resp.Writer{})
}
