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

// Lists are what lock libraries and small queues need of them: each is one value, read and written anew in a transaction.

const listComplexity = "O(N) where N is the size of the list"

func listRows() []Command {
	rows := keyed(1, 1, 1, "RW insert",
		Command{Name: "lpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0", Summary: "Prepend elements to a list. Returns the new length.", parse: parsePush(true)},
		Command{Name: "rpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0", Summary: "Append elements to a list. Returns the new length.", parse: parsePush(false)})
	rows = append(rows, keyed(1, 1, 1, "RW access delete",
		Command{Name: "lpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Summary: "Remove and return the first element of a list, or the first count elements.", parse: parsePop(true)},
		Command{Name: "rpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Summary: "Remove and return the last element of a list, or the last count elements.", parse: parsePop(false)})...)
	rows = append(rows, keyed(1, -2, 1, "RW access delete",
		Command{Name: "blpop", Arity: -3, Flags: "write blocking", Categories: "list blocking", Syntax: "key [key ...] timeout", Since: "2.0.0", Summary: "Pop the first element of the first non-empty list, waiting up to timeout seconds (0: no limit). Returns the key and the element, or nil on timeout.", parse: parseBlockingPop(true)},
		Command{Name: "brpop", Arity: -3, Flags: "write blocking", Categories: "list blocking", Syntax: "key [key ...] timeout", Since: "2.0.0", Summary: "Like BLPOP, but pop the last element.", parse: parseBlockingPop(false)})...)
	rows = append(rows, keyed(1, 1, 1, "RO access",
		Command{Name: "lindex", Arity: 3, Flags: "readonly", Syntax: "key index", Since: "1.0.0", Summary: "Return the element at an index. Negative indexes count from the end.", parse: parseLIndex},
		Command{Name: "lrange", Arity: 4, Flags: "readonly", Syntax: "key start stop", Since: "1.0.0", Summary: "Return the elements from start to stop, inclusive.", parse: parseLRange})...)
	rows = append(rows, keyed(1, 1, 1, "RO",
		Command{Name: "llen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Summary: "Return the length of a list.", parse: func(p *parser) request {
			return readList(p.name(), func(w *resp.Writer, items [][]byte) { w.Int(int64(len(items))) })
		}})...)
	for i := range rows {
		rows[i].Complexity = listComplexity
	}
	return grouped("list", "list", rows)
}

// listOf are the elements of what a Look has read.
func listOf(r *op.Result) ([][]byte, error) {
	if !r.Found {
		return nil, nil
	}
	if mvcc.Type(r.Int) != mvcc.TypeList {
		return nil, resp.Error(statusText[op.WrongType])
	}
	items, err := lists.Items(r.Value)
	return items, damaged(err)
}

// readList is a request that only looks at a list.
func readList(key []byte, write func(w *resp.Writer, items [][]byte)) request {
	return one(&op.Look{Key: key, Values: true}, func(w *resp.Writer, a answer) {
		orError(w, func() error {
			items, err := listOf(&a.first().Result)
			if err == nil {
				write(w, items)
			}
			return err
		})
	})
}

// editList writes a list anew, as edit makes it. c is in a transaction. The expiry stays.
func (c *call) editList(ctx context.Context, key []byte, edit func(items [][]byte) [][]byte) error {
	old, err := c.one(ctx, &op.Look{Key: key, Values: true})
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
	case len(items) > len(before) && lists.Bytes(items) > c.s.h.limits.ValueBytes: // a setting that was lowered keeps nobody from taking out
		return resp.Error("ERR " + tooLarge("value", c.s.h.limits.ValueBytes))
	}
	put := &op.Put{Key: key, Type: byte(mvcc.TypeList), Value: lists.Encode(items)}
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

// take takes up to n elements out of a list, in the order in which they come out.
func (c *call) take(ctx context.Context, key []byte, left bool, n int) (taken [][]byte, err error) {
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
			p.arity()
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
					is, err := tx.one(ctx, &op.Look{Key: key})
					if err != nil {
						return err
					}
					found = is.Found
				}
				var err error
				taken, err = tx.take(ctx, key, left, int(min(n, 1<<31)))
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

// popping is a BLPOP or BRPOP. It tries, and when it finds nothing it waits until one of its keys changes, and tries again. So among several
// that wait, whoever is first gets the element.
type popping struct {
	keys  [][]byte
	left  bool
	wait  time.Duration // 0: for ever
	until time.Time     // the end of wait, once it waits

	key, element []byte // what was taken; key is nil as long as nothing was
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
		b := &popping{keys: keys, left: left, wait: time.Duration(math.Ceil(seconds*1000)) * time.Millisecond}
		return request{pop: b, run: func(ctx context.Context, c *call) error {
			err := b.try(ctx, c)
			if err == nil {
				b.reply(c.w)
			}
			return err
		}}
	}
}

// try takes an element out of the first list that has one.
func (b *popping) try(ctx context.Context, c *call) error {
	return c.transact(ctx, func(tx *call) error {
		b.key = nil
		for _, key := range b.keys {
			taken, err := tx.take(ctx, key, b.left, 1)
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

func (b *popping) reply(w *resp.Writer) {
	if b.key == nil {
		w.NullArray()
		return
	}
	writeItems(w, [][]byte{b.key, b.element})
}

// popOrWait runs a BLPOP or BRPOP that may wait.
func (s *Session) popOrWait(x *execution, r request) {
	s.flush(x)
	b, mark := r.pop, x.w.Len()
	since, err := s.h.backend.Timestamps(x.ctx, 1) // before it looks: what it does not see comes later
	if err == nil {
		err = b.try(x.ctx, &call{s: s, w: x.w, d: s.h.backend})
	}
	if b.until.IsZero() && b.wait > 0 {
		b.until = s.h.now().Add(b.wait)
	}
	if left := s.leftOf(b); err == nil && b.key == nil && left > 0 {
		s.awaitElement(x, r, since, left)
		return
	}
	if err != nil {
		x.w.Error(errorText(err))
	} else {
		b.reply(x.w)
	}
	r.failed = isError(x.w, mark)
	s.took(x, x.args, r)
	s.send(x)
}

// leftOf is for how long a BLPOP may still wait. One that waits for ever does so in turns.
func (s *Session) leftOf(b *popping) time.Duration {
	if b.wait == 0 {
		return time.Duration(s.h.limits.LockWaitMilli) * time.Millisecond
	}
	return b.until.Sub(s.h.now())
}

func (s *Session) awaitElement(x *execution, r request, since op.Timestamp, left time.Duration) {
	s.block(x, left, func(ctx context.Context, then func(op.Outcome)) { s.h.awaitAny(ctx, r.pop.keys, since, then) }, func(x *execution, out op.Outcome) {
		denied := s.auth.admit(r.row, x.args) // its rights may have been taken away while it waited
		switch {
		case out.Err != nil:
			x.w.Error(errorText(out.Err))
		case denied != "":
			x.w.Error(denied)
		case out.TS == 0: // as if its time were over
			r.pop.reply(x.w)
		default:
			x.began = s.h.now() // the time that it waited is not the command's
			s.popOrWait(x, r)
		}
	})
}

// awaitAny tells then once that one of some keys has changed since a time, or that the time of ctx is over.
func (h *Handler) awaitAny(ctx context.Context, keys [][]byte, since op.Timestamp, then func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	var told atomic.Bool
	first := func(out op.Outcome) {
		if told.CompareAndSwap(false, true) {
			cancel()
			then(out)
		}
	}
	for _, key := range keys {
		slot := op.Slot(key) // alone: of the others, some may have no leader
		h.feed.AwaitChanges(ctx, &op.Changes{Space: op.SpaceKey, Prefix: key, Since: since, Limit: 1, MaxBytes: 1,
			From: op.Position{Slot: slot}, To: op.Position{Slot: (slot + 1) % op.Slots}}, first)
	}
}
