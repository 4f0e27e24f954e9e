package commands

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"kahuna/internal/cluster/popwait"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// PopWaits orders the clients that are blocked on lists and sorted sets. See popwait.Service.
type PopWaits interface {
	Admit(ctx context.Context, keys [][]byte, typ mvcc.Type) (taken []bool)
	Enqueue(ctx context.Context, keys [][]byte, typ mvcc.Type) (popwait.Start, error)
}

// forever is the timeout of a wait without a limit.
const forever = 100 * 365 * 24 * time.Hour

// popCommand pops from the first non-empty of some lists or sorted sets.
type popCommand struct {
	typ   mvcc.Type
	keys  [][]byte
	first bool // pop from the left, or the lowest scores
	count int64
	wait  time.Duration
	// to is the list that receives the element, at its left end if toLeft is set. It is nil for a
	// plain pop.
	to     []byte
	toLeft bool
	write  func(*resp.Writer, popped) // writes the reply after a successful pop
}

// popped is the result of a popCommand. It has no elements if all keys were empty.
type popped struct {
	key      []byte
	elements [][]byte // as in the Value of a result
}

// parseBlockingPop returns the parser of BLPOP, BRPOP, BZPOPMIN or BZPOPMAX.
func parseBlockingPop(typ mvcc.Type, first bool) func(p *parser) request {
	return func(p *parser) request {
		b := &popCommand{typ: typ, keys: p.someLookups(int64(len(p.args) - 1)), first: first, count: 1}
		checkWaitKeys(p, b.keys)
		b.wait = parseTimeout(p, p.next())
		b.write = func(w *resp.Writer, got popped) {
			w.Array(1 + len(got.elements))
			w.Bulk(op.ClientName(got.key))
			if w.Bulk(got.elements[0]); typ == mvcc.TypeSortedSet {
				w.Score(collection.FlatScore(got.elements[1]))
			}
		}
		return b.request(true)
	}
}

// parseMultiPop returns the parser of LMPOP, BLMPOP, ZMPOP or BZMPOP.
func parseMultiPop(typ mvcc.Type, blocking bool) func(p *parser) request {
	return func(p *parser) request {
		var timeout []byte
		if blocking {
			timeout = p.next()
		}
		n := p.atLeast(1, errNoNumKeys)
		if n >= int64(len(p.args)) {
			p.fail(errSyntax)
		}
		if p.err != "" {
			return request{}
		}
		b := &popCommand{typ: typ, keys: p.someLookups(n), count: 1}
		if typ == mvcc.TypeList {
			b.first = p.either("LEFT", "RIGHT")
		} else {
			b.first = p.either("MIN", "MAX")
		}
		if len(p.args) > 1 && p.is("COUNT") {
			b.count = p.atLeast(1, "ERR count should be greater than 0")
		}
		if p.end(); blocking {
			checkWaitKeys(p, b.keys)
			b.wait = parseTimeout(p, timeout)
		}
		b.write = b.writeMultiPop
		return b.request(blocking)
	}
}

func (b *popCommand) writeMultiPop(w *resp.Writer, got popped) {
	w.Array(2)
	w.Bulk(op.ClientName(got.key))
	if b.typ == mvcc.TypeList {
		writeItems(w, got.elements)
		return
	}
	w.Array(len(got.elements) / 2)
	for pair := range slices.Chunk(got.elements, 2) {
		writeScoredFlat(w, nil, pair)
	}
}

func checkWaitKeys(p *parser, keys [][]byte) {
	if len(keys) > p.h.limits.Watches {
		p.fail(fmt.Sprintf("ERR too many keys to wait for (limit %d)", p.h.limits.Watches))
	}
}

// parseTimeout parses the timeout of a blocking command, in seconds.
func parseTimeout(p *parser, arg []byte) time.Duration {
	seconds, ok := parseScore(arg)
	millis := math.Ceil(seconds * 1000)
	switch {
	case !ok:
		p.fail(errTimeoutFloat)
	case seconds < 0:
		p.fail(errTimeoutMinus)
	case millis >= float64(math.MaxInt64-p.h.now().UnixMilli()):
		p.fail("ERR timeout is out of range")
	case millis > 0 && millis < float64(forever.Milliseconds()):
		return time.Duration(millis) * time.Millisecond
	}
	return forever
}

// request returns the request for b. Inside a transaction even a blocking command tries only once.
func (b *popCommand) request(blocking bool) request {
	r := request{run: func(ctx context.Context, c *call) error {
		got, err := b.try(ctx, c, b.keys)
		switch {
		case err != nil:
		case len(got.elements) == 0 && b.to != nil:
			c.w.Null()
		default:
			b.reply(c.w, got)
		}
		return err
	}}
	if blocking {
		r.pop = b
	}
	return r
}

func (b *popCommand) reply(w *resp.Writer, got popped) {
	if len(got.elements) == 0 {
		w.NullArray()
		return
	}
	b.write(w, got)
}

func (b *popCommand) popOp(key []byte) op.Op {
	if b.typ == mvcc.TypeList {
		return &op.ListPop{Key: key, Left: b.first, Count: b.count}
	}
	return &op.SortedPop{Key: key, Highest: !b.first, Count: b.count}
}

// try pops from the first non-empty of keys.
func (b *popCommand) try(ctx context.Context, c *call, keys [][]byte) (got popped, err error) {
	if len(keys) == 1 && b.to == nil {
		return b.popFrom(ctx, c, keys[0])
	}
	err = c.transact(ctx, func(tx *call) error {
		for _, key := range keys {
			if got, err = b.popFrom(ctx, tx, key); err != nil || len(got.elements) > 0 {
				break
			}
		}
		return err
	})
	return got, err
}

func (b *popCommand) popFrom(ctx context.Context, c *call, key []byte) (got popped, err error) {
	if got.key = key; b.to != nil {
		got.elements, err = b.move(ctx, c, key)
		return got, err
	}
	res, err := c.apply(ctx, b.popOp(key))
	if err == nil {
		got.elements, err = elementsOf(res)
	}
	return got, err
}

// putBack returns popped elements that cannot be delivered to the end that they came from.
func (b *popCommand) putBack(ctx context.Context, c *call, got popped) {
	var o op.Op
	if b.typ == mvcc.TypeList {
		elements := slices.Clone(got.elements)
		slices.Reverse(elements)
		o = &op.ListPush{Key: got.key, Elements: elements, Left: b.first}
	} else {
		o = &op.SortedAdd{Key: got.key, Members: scoredOf(got.elements), IfMissing: true}
	}
	_, _ = c.apply(ctx, o) // there is no client to report a failure to
}

// popOrWait executes a blocking command outside a transaction.
func (s *Session) popOrWait(x *execution, r request) {
	s.flush(x)
	b, mark := r.pop, x.w.Len()
	served, err := s.popAtOnce(x, &r)
	keys := slices.DeleteFunc(slices.Clone(b.keys), func(key []byte) bool { return len(key) == 0 })
	var start popwait.Start
	if err == nil && !served {
		start, err = s.h.popWaits.Enqueue(x.ctx, keys, b.typ)
	}
	if start != nil {
		s.awaitTurn(x, r, start)
		return
	}
	if err != nil {
		x.w.Truncate(mark)
		x.w.Error(errorText(err))
	}
	r.failed = isError(x.w, mark)
	s.recordCalls(x, x.args, r)
	s.sendIfLarge(x)
}

// popAtOnce makes the first attempt, on the keys that no earlier client waits for. It writes the
// reply if served is true.
func (s *Session) popAtOnce(x *execution, r *request) (served bool, err error) {
	b, c, mark := r.pop, &call{s: s, w: x.w, d: s.h.backend}, x.w.Len()
	taken := s.h.popWaits.Admit(x.ctx, b.keys, b.typ)
	if !slices.Contains(taken, true) {
		if err := c.perform(x.ctx, &request{run: r.run}); err != nil {
			return false, err
		}
		switch string(x.w.Bytes()[mark:]) {
		case "*-1\r\n", "$-1\r\n", "_\r\n":
			x.w.Truncate(mark)
			return false, nil
		}
		return true, nil
	}
	var free [][]byte
	var checks []op.Op // a key with waiters can still have the wrong type
	for i, key := range b.keys {
		if taken[i] {
			checks = append(checks, &op.GetRaw{Key: key})
		} else {
			free = append(free, key)
		}
	}
	if len(free) > 0 {
		got, err := b.try(x.ctx, c, free)
		if err != nil || len(got.elements) > 0 {
			b.reply(x.w, got)
			return true, err
		}
	}
	out, err := c.all(x.ctx, checks)
	if slices.ContainsFunc(out, func(o op.Outcome) bool { return o.Found && mvcc.Type(o.Int) != b.typ }) {
		err = errWrongType
	}
	return false, err
}

var errWrongType = resp.Error(statusText[op.WrongType])

// popWait is a blocked popCommand.
type popWait struct {
	*popCommand
	s    *Session
	conn context.Context // ends when the client disconnects
	line commandLine

	got popped
	err error
}

// awaitTurn blocks the session until its command has popped in its turn, or the wait ends.
func (s *Session) awaitTurn(x *execution, r request, start popwait.Start) {
	w := &popWait{popCommand: r.pop, s: s, conn: x.ctx, line: commandLine{r.row, x.args, s.database()}}
	s.block(x, w.wait, func(ctx context.Context, done func(op.Outcome)) {
		start(ctx, w.useTurn, func(err error) { done(op.Outcome{Err: err}) })
	}, func(x *execution, out op.Outcome) {
		mark := x.w.Len()
		switch {
		case w.err != nil:
			x.w.Error(errorText(w.err))
		case out.Err != nil:
			x.w.Error(errorText(out.Err))
		default:
			w.reply(x.w, w.got)
		}
		r.failed, x.began = isError(x.w, mark), s.h.now() // the wait is not part of the command's latency
		s.recordCalls(x, x.args, r)
	})
}

// useTurn pops from a key and reports whether the command is complete. It runs while the session is
// suspended, so that the server still notices a disconnect, and therefore uses a session of its own.
func (w *popWait) useTurn(key []byte) (served bool) {
	if w.conn.Err() != nil {
		w.err = resp.Error("ERR the connection is closed")
		return true
	}
	if w.err = w.checkPermission(); w.err != nil {
		return true
	}
	ctx := context.WithoutCancel(w.conn) // a cancelled pop would have an unknown outcome
	c := &call{s: w.s.h.OpenLocal(Conn{}, w.s.auth.entry.Load()), d: w.s.h.backend}
	got, err := w.popInTurn(ctx, c, key)
	if err == errWrongType && !w.holdsElements(ctx, c, key) {
		return false // the key itself has another type now, which does not end a wait in Redis
	}
	if w.err = err; err == nil {
		w.got = got
	}
	if len(w.got.elements) > 0 && w.to == nil && w.conn.Err() != nil {
		w.putBack(ctx, c, got)
	}
	return err != nil || len(got.elements) > 0
}

// popInTurn pops from one key. A move is a transaction, which runs as a whole command at the leader
// so that it does not lose to other writes of the keys.
func (w *popWait) popInTurn(ctx context.Context, c *call, key []byte) (popped, error) {
	if w.to == nil {
		return w.popFrom(ctx, c, key)
	}
	c.w, c.s.txn.command = &resp.Writer{}, w.line
	if err := c.perform(ctx, &request{run: w.request(false).run}); err != nil {
		return popped{}, err
	}
	header, rest, _ := bytes.Cut(c.w.Bytes(), []byte("\r\n"))
	switch {
	case header[0] == '-':
		return popped{}, resp.Error(header[1:])
	case len(rest) == 0: // nil
		return popped{}, nil
	}
	return popped{key, [][]byte{rest[:len(rest)-2]}}, nil
}

// holdsElements reports whether a wrong type must be that of the destination.
func (w *popWait) holdsElements(ctx context.Context, c *call, key []byte) bool {
	if w.to == nil {
		return false
	}
	res, err := c.one(ctx, &op.GetRaw{Key: key})
	return err != nil || res.Found && mvcc.Type(res.Int) == w.typ
}

// checkPermission returns an error if the user has lost the permission during the wait.
func (w *popWait) checkPermission() error {
	user := w.s.auth.entry.Load().User()
	if user == nil {
		return resp.Error(errNoAuth)
	}
	if why, at := checkACL(user, w.line.row, w.line.args); why != acl.Allowed {
		return resp.Error("NOPERM " + deniedText(user, w.line.row, why, w.line.args[at], false))
	}
	return nil
}
