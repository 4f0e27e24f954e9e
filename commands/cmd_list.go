package commands

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/lists"
	"kahuna/mvcc"
)

// A list is stored as one value, which every change reads and rewrites in a transaction.

const listComplexity = "O(N) where N is the size of the list"

func listRows() []Command {
	rows := keyed(1, 1, 1, "RW insert",
		Command{Name: "lpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0",
			parse: parsePush(true, true), Summary: "Prepend elements to a list. Returns the new length."},
		Command{Name: "rpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0",
			parse: parsePush(false, true), Summary: "Append elements to a list. Returns the new length."},
		Command{Name: "lpushx", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "2.2.0",
			parse: parsePush(true, false), Summary: "Like LPUSH, but only if the list exists."},
		Command{Name: "rpushx", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "2.2.0",
			parse: parsePush(false, false), Summary: "Like RPUSH, but only if the list exists."})
	rows = append(rows, keyed(1, 1, 1, "RW access delete",
		Command{Name: "lpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", parse: parsePop(true),
			Summary: "Remove and return the first element of a list, or the first count elements."},
		Command{Name: "rpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", parse: parsePop(false),
			Summary: "Remove and return the last element of a list, or the last count elements."})...)
	rows = append(rows, keyed(1, -2, 1, "RW access delete",
		Command{Name: "blpop", Arity: -3, Flags: "write blocking", Categories: "list blocking", Syntax: "key [key ...] timeout",
			Since: "2.0.0", parse: parseBlockingPop(true),
			Summary: "Pop the first element of the first non-empty list, waiting up to timeout seconds (0: no limit). " +
				"Returns the key and the element, or nil on timeout."},
		Command{Name: "brpop", Arity: -3, Flags: "write blocking", Categories: "list blocking", Syntax: "key [key ...] timeout",
			Since: "2.0.0", parse: parseBlockingPop(false), Summary: "Like BLPOP, but pop the last element."})...)
	rows = append(rows, keyed(1, 1, 1, "RO access",
		Command{Name: "lindex", Arity: 3, Flags: "readonly", Syntax: "key index", Since: "1.0.0", parse: parseLIndex,
			Summary: "Return the element at an index. Negative indexes count from the end."},
		Command{Name: "lrange", Arity: 4, Flags: "readonly", Syntax: "key start stop", Since: "1.0.0", parse: parseLRange,
			Summary: "Return the elements from start to stop, inclusive."})...)
	rows = append(rows, keyed(1, 1, 1, "RO",
		Command{Name: "llen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0",
			Summary: "Return the length of a list.", parse: func(p *parser) request {
				return readList(p.lookup(), func(w *resp.Writer, items [][]byte) { w.Int(int64(len(items))) })
			}})...)
	rows = slices.Concat(rows, listEditRows(), listMoveRows())
	for i := range rows {
		rows[i].Complexity = listComplexity
	}
	return grouped("list", "list", rows)
}

// listOf returns the elements of the list in a read result.
func listOf(r *op.Result) ([][]byte, error) {
	if !r.Found {
		return nil, nil
	}
	if mvcc.Type(r.Int) != mvcc.TypeList {
		return nil, resp.Error(statusText[op.WrongType])
	}
	items, err := lists.Items(r.Value)
	return items, corruptValue(err)
}

// readList returns a request that reads a list and passes it to write.
func readList(key []byte, write func(w *resp.Writer, items [][]byte)) request {
	return one(&op.GetRaw{Key: key, Values: true}, func(w *resp.Writer, a replyInput) {
		orError(w, func() error {
			items, err := listOf(&a.first().Result)
			if err == nil {
				write(w, items)
			}
			return err
		})
	})
}

// editList replaces a list with the result of edit, if edit reports a change, and keeps its expiry.
// c must be in a transaction.
func (c *call) editList(ctx context.Context, key []byte, edit func(items [][]byte) ([][]byte, bool)) error {
	old, err := c.one(ctx, &op.GetRaw{Key: key, Values: true})
	if err != nil {
		return err
	}
	before, err := listOf(old)
	if err != nil {
		return err
	}
	size := lists.Bytes(before)
	items, changed := edit(before)
	switch {
	case !changed:
		return nil
	case len(items) == 0:
		_, err = c.one(ctx, &op.Delete{Key: key})
		return err
	// pops must work after the limit is lowered
	case lists.Bytes(items) > max(size, c.s.h.limits.ValueBytes):
		return resp.Error("ERR " + tooLarge("value", c.s.h.limits.ValueBytes))
	}
	put := &op.PutRaw{Key: key, Type: byte(mvcc.TypeList), Value: lists.Encode(items)}
	if old.ExpireAt != 0 {
		put.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: old.ExpireAt.UnixMilli()}
	}
	_, err = c.one(ctx, put)
	return err
}

// pushed returns items with more pushed to one end, one element after the other.
func pushed(items, more [][]byte, left bool) [][]byte {
	if !left {
		return slices.Concat(items, more)
	}
	next := slices.Concat(more, items)
	slices.Reverse(next[:len(more)])
	return next
}

func parsePush(left, create bool) func(p *parser) request {
	return func(p *parser) request {
		takeKey := p.name
		if !create {
			takeKey = p.lookup
		}
		key, more := takeKey(), p.words()
		return editRequest(key, func(items [][]byte) ([][]byte, bool, func(*resp.Writer)) {
			if len(items) == 0 && !create {
				return nil, false, intReply(0)
			}
			return pushed(items, more, left), true, intReply(len(items) + len(more))
		})
	}
}

// splitList returns up to n elements from one end of a list in pop order, and the rest.
func splitList(items [][]byte, left bool, n int) (taken, rest [][]byte) {
	n = min(n, len(items))
	if left {
		return items[:n], items[n:]
	}
	taken = slices.Clone(items[len(items)-n:])
	slices.Reverse(taken)
	return taken, items[:len(items)-n]
}

// popElements removes up to n elements from a list and returns them in pop order.
func (c *call) popElements(ctx context.Context, key []byte, left bool, n int) (taken [][]byte, err error) {
	err = c.editList(ctx, key, func(items [][]byte) (rest [][]byte, changed bool) {
		taken, rest = splitList(items, left, n)
		return rest, len(taken) > 0
	})
	return taken, err
}

func parsePop(left bool) func(p *parser) request {
	return func(p *parser) request {
		key, n, counted := p.lookup(), int64(1), p.more()
		if len(p.args) > 1 {
			p.failArity()
		}
		if counted {
			var ok bool
			if n, ok = parseInt(p.next()); !ok || n < 0 {
				p.fail(errNotPositive)
			}
		}
		return request{run: func(ctx context.Context, c *call) error {
			var taken [][]byte
			found := false
			err := c.transact(ctx, func(tx *call) error {
				if counted {
					is, err := tx.one(ctx, &op.GetRaw{Key: key})
					if err != nil {
						return err
					}
					found = is.Found
				}
				var err error
				taken, err = tx.popElements(ctx, key, left, int(min(n, 1<<31)))
				return err
			})
			switch {
			case err != nil:
				return err
			case counted && !found:
				c.w.NullArray()
			case counted:
				writeItems(c.w, taken)
			case len(taken) == 0:
				c.w.Null()
			default:
				c.w.Bulk(taken[0])
			}
			return nil
		}}
	}
}

// listIndex resolves an index, which counts from the end if it is negative, in a list of n elements.
func listIndex(index int64, n int) (i int64, ok bool) {
	if index < 0 {
		index += int64(n)
	}
	return index, index >= 0 && index < int64(n)
}

// listRange returns the elements from start to stop, inclusive.
func listRange(items [][]byte, start, stop int64) [][]byte {
	start, _ = listIndex(start, len(items))
	stop, _ = listIndex(stop, len(items))
	if start, stop = max(start, 0), min(stop, int64(len(items))-1); start > stop {
		return nil
	}
	return items[start : stop+1]
}

func parseLIndex(p *parser) request {
	key, index := p.lookup(), p.int()
	return readList(key, func(w *resp.Writer, items [][]byte) {
		if i, ok := listIndex(index, len(items)); ok {
			w.Bulk(items[i])
		} else {
			w.Null()
		}
	})
}

func parseLRange(p *parser) request {
	key, start, stop := p.lookup(), p.int(), p.int()
	return readList(key, func(w *resp.Writer, items [][]byte) { writeItems(w, listRange(items, start, stop)) })
}

// blockingPop pops from the first non-empty of some lists. If all are empty, a blocking command waits
// for one of the keys to change and tries again. Waiters are not queued: the first one to retry gets
// the element.
type blockingPop struct {
	keys  [][]byte
	left  bool
	wait  time.Duration // 0 means no limit
	until time.Time     // deadline, set at the first attempt
	count int
	// to is the list that receives the element, at its left end if toLeft is set. It is nil for a
	// plain pop.
	to     []byte
	toLeft bool
	write  func(*resp.Writer) // writes the reply after a successful pop

	key      []byte // nil until a list is popped
	elements [][]byte
}

func parseBlockingPop(left bool) func(p *parser) request {
	return func(p *parser) request {
		timeout := p.args[len(p.args)-1]
		p.args = p.args[:len(p.args)-1]
		b := &blockingPop{keys: p.lookups(), left: left, count: 1}
		checkWaitKeys(p, b.keys)
		b.wait = parseTimeout(p, timeout)
		b.write = func(w *resp.Writer) { writeItems(w, [][]byte{b.key, b.elements[0]}) }
		return b.request(true)
	}
}

func checkWaitKeys(p *parser, keys [][]byte) {
	if len(keys) > p.h.limits.Watches {
		p.fail(fmt.Sprintf("ERR too many keys to wait for (limit %d)", p.h.limits.Watches))
	}
}

// parseTimeout parses the timeout of a blocking list command, in seconds.
func parseTimeout(p *parser, arg []byte) time.Duration {
	seconds, ok := parseFloat(arg)
	switch {
	case !ok:
		p.fail(errTimeoutFloat)
	case seconds < 0:
		p.fail(errTimeoutMinus)
	case seconds*1000 > float64(p.h.limits.LockWaitMilli):
		p.fail("ERR timeout is out of range")
	}
	return time.Duration(math.Ceil(seconds*1000)) * time.Millisecond
}

// request returns the request for b. Inside a transaction even a blocking command tries only once.
func (b *blockingPop) request(blocking bool) request {
	r := request{run: func(ctx context.Context, c *call) error {
		err := b.try(ctx, c)
		switch {
		case err != nil:
		case b.key == nil && b.to != nil:
			c.w.Null()
		default:
			b.reply(c.w)
		}
		return err
	}}
	if blocking {
		r.pop = b
	}
	return r
}

func (b *blockingPop) reply(w *resp.Writer) {
	if b.key == nil {
		w.NullArray()
		return
	}
	b.write(w)
}

// try pops an element from the first non-empty list.
func (b *blockingPop) try(ctx context.Context, c *call) error {
	return c.transact(ctx, func(tx *call) error {
		if b.key = nil; b.to != nil {
			return b.move(ctx, tx)
		}
		for _, key := range b.keys {
			taken, err := tx.popElements(ctx, key, b.left, b.count)
			if err != nil || len(taken) > 0 {
				if err == nil {
					b.key, b.elements = key, taken
				}
				return err
			}
		}
		return nil
	})
}

// popOrWait executes a blocking list command outside a transaction.
func (s *Session) popOrWait(x *execution, r request) {
	s.flush(x)
	b, mark := r.pop, x.w.Len()
	since, err := s.h.backend.Timestamps(x.ctx, 1) // taken before the read, so no push is missed
	if err == nil {
		err = b.try(x.ctx, &call{s: s, w: x.w, d: s.h.backend})
	}
	if b.until.IsZero() && b.wait > 0 {
		b.until = s.h.now().Add(b.wait)
	}
	if left := s.remainingWait(b); err == nil && b.key == nil && left > 0 {
		s.awaitElement(x, r, since, left)
		return
	}
	if err != nil {
		x.w.Error(errorText(err))
	} else {
		b.reply(x.w)
	}
	r.failed = isError(x.w, mark)
	s.recordCalls(x, x.args, r)
	s.sendIfLarge(x)
}

// remainingWait returns how long b may still wait. An unlimited wait is a series of limited ones.
func (s *Session) remainingWait(b *blockingPop) time.Duration {
	if b.wait == 0 {
		return time.Duration(s.h.limits.LockWaitMilli) * time.Millisecond
	}
	return b.until.Sub(s.h.now())
}

func (s *Session) awaitElement(x *execution, r request, since op.Timestamp, left time.Duration) {
	s.block(x, left, func(ctx context.Context, done func(op.Outcome)) { s.h.awaitAny(ctx, r.pop.keys, since, done) },
		func(x *execution, out op.Outcome) {
			denied := s.auth.authorize(r.row, x.args) // permission may have been revoked during the wait
			switch {
			case out.Err != nil:
				x.w.Error(errorText(out.Err))
			case denied != "":
				x.w.Error(denied)
			case out.TS == 0: // unblocked as a timeout
				r.pop.reply(x.w)
			default:
				x.began = s.h.now() // exclude the wait from the command's latency
				s.popOrWait(x, r)
			}
		})
}

// awaitAny calls done once, when one of the keys has changed after since or when ctx ends.
func (h *Handler) awaitAny(ctx context.Context, keys [][]byte, since op.Timestamp, done func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	var fired atomic.Bool
	first := func(out op.Outcome) {
		if fired.CompareAndSwap(false, true) {
			cancel()
			done(out)
		}
	}
	for _, key := range keys {
		slot := op.Slot(key) // watch only this slot; other partitions may have no leader
		h.feed.AwaitChanges(ctx, &op.Changes{Space: op.SpaceKey, Prefix: key, Since: since, Limit: 1, MaxBytes: 1,
			From: op.Position{Slot: slot}, To: op.Position{Slot: (slot + 1) % op.Slots}}, first)
	}
}
