package commands

import (
	"context"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/lists"
	"kahuna/mvcc"
)

// Lists are what lock libraries and small queues need of them: each is one value, read and written anew in a transaction.

const listComplexity = "O(N) where N is the size of the list"

func listRows() []Command {
	rows := keyed(1, 1, 1, "RW insert",
		Command{Name: "lpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0", Summary: "Puts elements before the first one of a list, and gives its new length.", parse: parsePush(true)},
		Command{Name: "rpush", Arity: -3, Flags: "write denyoom fast", Syntax: "key element [element ...]", Since: "1.0.0", Summary: "Puts elements behind the last one of a list, and gives its new length.", parse: parsePush(false)})
	rows = append(rows, keyed(1, 1, 1, "RW access delete",
		Command{Name: "lpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Summary: "Takes the first element out of a list, or so many.", parse: parsePop(true)},
		Command{Name: "rpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Summary: "Takes the last element out of a list, or so many.", parse: parsePop(false)})...)
	rows = append(rows, keyed(1, -2, 1, "RW access delete",
		Command{Name: "blpop", Arity: -3, Flags: "write blocking", Categories: "list blocking", Syntax: "key [key ...] timeout", Since: "2.0.0", Summary: "As LPOP, of the first of some lists that has an element, and waits for one if none has: the key and the element, or nil after the time in seconds (0: never).", parse: parseBlockingPop(true)},
		Command{Name: "brpop", Arity: -3, Flags: "write blocking", Categories: "list blocking", Syntax: "key [key ...] timeout", Since: "2.0.0", Summary: "As BLPOP, with the last element.", parse: parseBlockingPop(false)})...)
	rows = append(rows, keyed(1, 1, 1, "RO access",
		Command{Name: "lindex", Arity: 3, Flags: "readonly", Syntax: "key index", Since: "1.0.0", Summary: "An element by its place. Negative ones count from the end.", parse: parseLIndex},
		Command{Name: "lrange", Arity: 4, Flags: "readonly", Syntax: "key start stop", Since: "1.0.0", Summary: "The elements from one place to another.", parse: parseLRange})...)
	rows = append(rows, keyed(1, 1, 1, "RO",
		Command{Name: "llen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Summary: "The length of a list.", parse: func(p *parser) request {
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
		return nil, userError(statusText[op.WrongType])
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
		return userError("ERR " + tooLarge("value", c.s.h.limits.ValueBytes))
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

func writeItems(w *resp.Writer, items [][]byte) {
	w.Array(len(items))
	for _, item := range items {
		w.Bulk(item)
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
