package workload

import (
	"fmt"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// client is a connection and the reply read last, which is kept here so that naming it in an error
// does not cost an allocation per operation.
type client struct {
	*resp.Conn
	reply resp.Reply
}

type replyCheck = func(r *resp.Reply) bool

// step is one command and the check of its reply.
type step struct {
	command [][]byte
	right   replyCheck
	nested  []replyCheck // of the elements of an array, depth first
}

// accepts checks the part of a reply that is at a position in depth-first order.
func (s *step) accepts(at int, r *resp.Reply) bool {
	if at == 0 {
		return s.right(r)
	}
	return at <= len(s.nested) && s.nested[at-1](r)
}

func command(args ...string) [][]byte {
	out := make([][]byte, len(args))
	for i, a := range args {
		out[i] = []byte(a)
	}
	return out
}

// stepWorker does its steps one after the other, each waiting for the reply of the one before; all
// of them are one operation, which is right when all replies are.
type stepWorker struct {
	client
	steps []step
}

func (w *stepWorker) Do(t *load.Tally) error {
	right := true
	for _, s := range w.steps {
		w.Append(s.command...)
		if err := w.Flush(); err != nil {
			return err
		}
		if err := w.read(t, &s, &right); err != nil {
			return err
		}
	}
	if right {
		t.Right()
	}
	return nil
}

// read reads the reply of a step. If that is the operation's first wrong reply, it reports it and clears right.
func (w *stepWorker) read(t *load.Tally, s *step, right *bool) error {
	for unread, at := int64(1), 0; unread > 0; unread, at = unread-1, at+1 {
		if err := w.Read(&w.reply); err != nil {
			return err
		}
		if w.reply.Kind == resp.Array {
			unread += w.reply.Int
		}
		if *right && !s.accepts(at, &w.reply) {
			*right = false
			t.Wrong("%s answered %s", s.command[0], &w.reply)
		}
	}
	return nil
}

// increasing accepts integers that are larger than all before.
func increasing() func(r *resp.Reply) bool {
	last := int64(-1 << 62)
	return func(r *resp.Reply) bool {
		if r.Kind != resp.Integer || r.Int <= last {
			return false
		}
		last = r.Int
		return true
	}
}

func isOne(r *resp.Reply) bool { return r.IsInt(1) }

func lockName(worker int) string  { return fmt.Sprintf("lock:%d", worker) }
func lockOwner(worker int) string { return fmt.Sprintf("owner:%d", worker) }
