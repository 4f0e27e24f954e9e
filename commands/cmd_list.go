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

// Lists cover the needs of lock libraries and small queues. A list is stored as one value, which
// every change reads and rewrites in a transaction.

const listComplexity = "O(N) where N is the size of the list"

func listRows() []Command {
	rows := keyed(1, 1, 1, "RW insert",
		Command{Name: "lpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0",
			parse: parsePush(true), Summary: "Prepend elements to a list. Returns the new length."},
		Command{Name: "rpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0",
			parse: parsePush(false), Summary: "Append elements to a list. Returns the new length."})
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
				return readList(p.name(), func(w *resp.Writer, items [][]byte) { w.Int(int64(len(items))) })
			}})...)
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

// editList replaces a list with the result of edit and keeps its expiry. c must be in a
// transaction.
func (c *call) editList(ctx context.Context, key []byte, edit func(items [][]byte) [][]byte) error {
	old, err := c.one(ctx, &op.GetRaw{Key: key, Values: true})
	if err != nil {
		return err
	}
	before, err := listOf(old)
	if err != nil {
		return err
	}
	items := edit(before)
	switch {
	case len(items) == len(before):
		return nil
	case len(items) == 0:
		_, err = c.one(ctx, &op.Delete{Key: key})
		return err
	// pops must work after the limit is lowered
	case len(items) > len(before) && lists.Bytes(items) > c.s.h.limits.ValueBytes:
		return resp.Error("ERR " + tooLarge("value", c.s.h.limits.ValueBytes))
	}
	put := &op.PutRaw{Key: key, Type: byte(mvcc.TypeList), Value: lists.Encode(items)}
	if old.ExpireAt != 0 {
		put.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: old.ExpireAt.UnixMilli()}
	}
	_, err = c.one(ctx, put)
	return err
}

func parsePush(left bool) func(p *parser) request {
	return func(p *parser) request {
		key, more := p.name(), p.words()
		return request{run: func(ctx context.Context, c *call) error {
			length := 0
			err := c.transact(ctx, func(tx *call) error {
				return tx.editList(ctx, key, func(items [][]byte) [][]byte {
					length = len(items) + len(more)
					if !left {
						return append(slices.Clip(items), more...)
					}
					next := slices.Clone(more)
					slices.Reverse(next)
					return append(next, items...)
				})
			})
			if err == nil {
				c.w.Int(int64(length))
			}
			return err
		}}
	}
}

// popElements removes up to n elements from a list and returns them in pop order.
func (c *call) popElements(ctx context.Context, key []byte, left bool, n int) (taken [][]byte, err error) {
	err = c.editList(ctx, key, func(items [][]byte) [][]byte {
		n := min(n, len(items))
		if left {
			taken = items[:n]
			return items[n:]
		}
		taken = slices.Clone(items[len(items)-n:])
		slices.Reverse(taken)
		return items[:len(items)-n]
	})
	return taken, err
}

func parsePop(left bool) func(p *parser) request {
	return func(p *parser) request {
		key, n, counted := p.name(), int64(1), p.more()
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

func parseLIndex(p *parser) request {
	key, at := p.name(), p.int()
	return readList(key, func(w *resp.Writer, items [][]byte) {
		i := at
		if i < 0 {
			i += int64(len(items))
		}
		if i < 0 || i >= int64(len(items)) {
			w.Null()
			return
		}
		w.Bulk(items[i])
	})
}

func parseLRange(p *parser) request {
	key, from, to := p.name(), p.int(), p.int()
	return readList(key, func(w *resp.Writer, items [][]byte) {
		n := int64(len(items))
		start, stop := from, to
		if start < 0 {
			start = max(start+n, 0)
		}
		if stop < 0 {
			stop += n
		}
		if stop = min(stop, n-1); start > stop {
			w.Array(0)
			return
		}
		writeItems(w, items[start:stop+1])
	})
}

// blockingPop is a parsed BLPOP or BRPOP. If all lists are empty, it waits for one of the keys to
// change and tries again. Waiters are not queued: the first one to retry gets the element.
type blockingPop struct {
	keys  [][]byte
	left  bool
	wait  time.Duration // 0 means no limit
	until time.Time     // deadline, set at the first attempt

	key, element []byte // the result; key is nil until an element is popped
}

func parseBlockingPop(left bool) func(p *parser) request {
	return func(p *parser) request {
		last := len(p.args) - 1
		seconds, ok := parseFloat(p.args[last])
		p.args = p.args[:last]
		keys := p.names()
		most := time.Duration(p.h.limits.LockWaitMilli) * time.Millisecond
		switch {
		case len(keys) > p.h.limits.Watches:
			p.fail(fmt.Sprintf("ERR too many keys to wait for (limit %d)", p.h.limits.Watches))
		case !ok:
			p.fail(errTimeoutFloat)
		case seconds < 0:
			p.fail(errTimeoutMinus)
		case seconds > most.Seconds():
			p.fail("ERR timeout is out of range")
		}
		b := &blockingPop{keys: keys, left: left, wait: time.Duration(math.Ceil(seconds*1000)) * time.Millisecond}
		return request{pop: b, run: func(ctx context.Context, c *call) error {
			err := b.try(ctx, c)
			if err == nil {
				b.reply(c.w)
			}
			return err
		}}
	}
}

// try pops an element from the first non-empty list.
func (b *blockingPop) try(ctx context.Context, c *call) error {
	return c.transact(ctx, func(tx *call) error {
		b.key = nil
		for _, key := range b.keys {
			taken, err := tx.popElements(ctx, key, b.left, 1)
			if err != nil || len(taken) > 0 {
				if err == nil {
					b.key, b.element = key, taken[0]
				}
				return err
			}
		}
		return nil
	})
}

func (b *blockingPop) reply(w *resp.Writer) {
	if b.key == nil {
		w.NullArray()
		return
	}
	writeItems(w, [][]byte{b.key, b.element})
}

// popOrWait executes BLPOP or BRPOP outside a transaction.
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
