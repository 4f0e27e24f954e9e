package commands

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"time"

	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

// KeyWaits runs the commands that block on keys. See wait.Service.
type KeyWaits interface {
	TryKeys(ctx context.Context, c wait.KeyCommand) (wait.Block, error)
}

// promptPop is how long a first attempt may take and still count as a command that did not wait.
// Such a command is answered even if the client has closed its sending half, as a shell pipe does.
const promptPop = 100 * time.Millisecond

var errWrongType = resp.Error(statusText[op.WrongType])

// blockedPop is a blocking popCommand outside a transaction.
type blockedPop struct {
	*popCommand
	s     *Session
	conn  context.Context // ends with the connection
	line  commandLine
	names [][]byte  // the keys, without repetitions and the empty name
	began time.Time // zero once the command has blocked

	state popState
	got   popped
	err   error
}

// popState is the state of a blockedPop.
//
//	from                event                                          to
//	popNew              the first attempt finds nothing                popBlocked
//	popNew, popBlocked  an attempt takes elements or fails             popComplete
//	any                 the client has gone; elements are put back     popAbandoned
//
// Only popComplete has elements, so they are either delivered or put back.
type popState uint8

const (
	popNew popState = iota
	popBlocked
	popComplete
	popAbandoned
)

// popOrWait executes a blocking command outside a transaction.
func (s *Session) popOrWait(x *execution, r request) {
	p := &blockedPop{popCommand: r.pop, s: s, conn: x.ctx, line: s.txn.command, names: distinctNames(r.pop.keys), began: time.Now()}
	s.flush(x) // after began, because the client may also leave during a slow earlier command
	block, err := s.h.keyWaits.TryKeys(x.ctx, wait.KeyCommand{Keys: p.names, Type: p.typ, Try: p.attempt})
	if block == nil {
		p.finish(x, r, err)
		s.sendIfLarge(x)
		return
	}
	p.state, p.began = popBlocked, time.Time{}
	s.block(x, p.wait, func(ctx context.Context, done func(op.Outcome)) {
		block(ctx, func(err error) { done(op.Outcome{Err: err}) })
	}, func(x *execution, out op.Outcome) {
		x.began = s.h.now() // the wait is not part of the command's latency
		p.finish(x, r, out.Err)
		s.advanceReplicaSession()
	})
}

func distinctNames(keys [][]byte) (names [][]byte) {
	seen := map[string]bool{"": true}
	for _, key := range keys {
		if !seen[string(key)] {
			seen[string(key)] = true
			names = append(names, key)
		}
	}
	return names
}

// finish writes the reply. waitErr is the error of the wait.
func (p *blockedPop) finish(x *execution, r request, waitErr error) {
	err := cmp.Or(p.err, waitErr)
	switch {
	case p.abandonIfGone():
		p.s.closing = true
	case err != nil:
		x.w.Error(errorText(err))
		r.failed = true
	default:
		p.reply(x.w, p.got)
	}
	p.s.recordCalls(x, x.args, r)
}

// attempt implements wait.KeyCommand.Try.
func (p *blockedPop) attempt(reserved []bool) wait.TryResult {
	if p.abandonIfGone() {
		return wait.Complete
	}
	c := &call{s: p.s, w: &resp.Writer{}, d: p.s.h.backend}
	if p.state == popBlocked {
		c = p.backgroundCall()
		p.err = p.checkPermission()
	}
	result := wait.Complete
	if p.err == nil {
		result, p.err = p.take(context.WithoutCancel(p.conn), c, reserved) // a cancelled pop has an unknown outcome
	}
	if p.err != nil {
		p.got, result = popped{}, wait.Complete
	}
	if result == wait.Complete {
		p.state = popComplete
		p.abandonIfGone() // before the next waiter is woken, which keeps the order of the elements
	}
	return result
}

// backgroundCall returns a call that can run while the session is suspended.
func (p *blockedPop) backgroundCall() *call {
	s := p.s.h.OpenLocal(Conn{}, p.s.auth.entry.Load())
	s.txn.command = p.line
	return &call{s: s, w: &resp.Writer{}, d: s.h.backend}
}

// take pops from the first of len(reserved) keys that has elements, unless that key is reserved.
func (p *blockedPop) take(ctx context.Context, c *call, reserved []bool) (result wait.TryResult, err error) {
	if !slices.Contains(reserved, true) {
		p.got, err = p.popFirst(ctx, c, p.names[:len(reserved)])
		switch {
		case err == errWrongType && p.state == popBlocked: // as in Redis, only the destination's type ends a wait
		case len(p.got.elements) == 0:
			return wait.Empty, err
		default:
			return wait.Complete, err
		}
	}
	if !slices.Contains(reserved, false) { // nothing can be written
		return p.inspect(ctx, c, reserved)
	}
	err = c.transact(ctx, func(tx *call) (err error) {
		result, err = p.inspect(ctx, tx, reserved)
		return err
	})
	return result, err
}

// popFirst pops from the first of keys that has elements. If that needs a transaction, the whole
// command runs at the leader, so that it does not lose to other writes of the keys.
func (p *blockedPop) popFirst(ctx context.Context, c *call, keys [][]byte) (popped, error) {
	if len(keys) == 1 && p.to == nil {
		return p.popFrom(ctx, c, keys[0])
	}
	c.ships = true
	got, err := p.try(ctx, c)
	c.ships = false
	if reply, ok := err.(leaderReply); ok {
		return p.decodeReply(reply)
	}
	return got, err
}

// inspect is take for keys that may be reserved or have another type. It reads them before it pops.
func (p *blockedPop) inspect(ctx context.Context, c *call, reserved []bool) (wait.TryResult, error) {
	p.got = popped{}
	reads := make([]op.Op, len(reserved))
	for i := range reads {
		reads[i] = &op.GetRaw{Key: p.names[i]}
	}
	out, err := c.all(ctx, reads)
	for i := range out {
		switch {
		case !out[i].Found:
		case mvcc.Type(out[i].Int) != p.typ:
			if p.state == popNew {
				return wait.Complete, errWrongType
			}
		case reserved[i]:
			return wait.Reserved, nil
		default:
			p.got, err = p.popFrom(ctx, c, p.names[i])
			return wait.Complete, err
		}
	}
	return wait.Empty, err
}

// decodeReply decodes the RESP2 reply of the command. Its bulk strings are the key, except after a
// move, and then the elements.
func (p *blockedPop) decodeReply(reply leaderReply) (popped, error) {
	var all [][]byte
	d := resp.NewDecoder(reply)
	for t, err := d.Next(); err == nil; t, err = d.Next() {
		if t.Kind == '-' {
			return popped{}, resp.Error(t.Text)
		}
		if t.Kind == '$' && t.Int >= 0 {
			all = append(all, t.Text)
		}
	}
	if len(all) == 0 || p.to != nil {
		return popped{p.keys[0], all}, nil
	}
	got := popped{p.line.db.Qualify(all[0]), all[1:]}
	for i := 1; p.typ == mvcc.TypeSortedSet && i < len(got.elements); i += 2 {
		score, err := strconv.ParseFloat(string(got.elements[i]), 64)
		if err != nil {
			return popped{}, err
		}
		got.elements[i] = binary.BigEndian.AppendUint64(nil, math.Float64bits(score))
	}
	return got, nil
}

// abandonIfGone reports whether the client has gone, and then puts back what was taken for it.
func (p *blockedPop) abandonIfGone() bool {
	gone := p.s.conn.Gone
	if p.conn.Err() != nil || gone != nil && time.Since(p.began) > promptPop && gone() {
		if len(p.got.elements) > 0 {
			_ = p.putBack(context.WithoutCancel(p.conn), p.backgroundCall()) // there is no client to report a failure to
		}
		p.state, p.got = popAbandoned, popped{}
	}
	return p.state == popAbandoned
}

// putBack returns the popped elements to the end that they came from. A moved element returns only
// if it is still in the destination.
func (p *blockedPop) putBack(ctx context.Context, c *call) error {
	if p.typ == mvcc.TypeSortedSet {
		_, err := c.one(ctx, &op.SortedAdd{Key: p.got.key, Members: scoredOf(p.got.elements), IfMissing: true})
		return err
	}
	slices.Reverse(p.got.elements)
	push := &op.ListPush{Key: p.got.key, Elements: p.got.elements, Left: p.first}
	if p.to == nil {
		_, err := c.one(ctx, push)
		return err
	}
	remove := &op.ListRemove{Key: p.to, Element: p.got.elements[0], Count: -1}
	if p.toLeft {
		remove.Count = 1
	}
	return c.transact(ctx, func(tx *call) error {
		removed, err := tx.one(ctx, remove)
		if err == nil && removed.Int > 0 {
			_, err = tx.one(ctx, push)
		}
		return err
	})
}

// checkPermission returns an error if the user has lost the permission during the wait.
func (p *blockedPop) checkPermission() error {
	user := p.s.auth.entry.Load().User()
	if user == nil {
		return resp.Error(errNoAuth)
	}
	if why, at := checkACL(user, p.line.row, p.line.args); why != acl.Allowed {
		return resp.Error("NOPERM " + deniedText(user, p.line.row, why, p.line.args[at], false))
	}
	return nil
}
