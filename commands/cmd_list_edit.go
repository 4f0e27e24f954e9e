package commands

import (
	"bytes"
	"context"
	"math"
	"slices"

	"kahuna/internal/redis/resp"
)

// listEditRows returns the commands that search a list or change it by position or value.
func listEditRows() []Command {
	return slices.Concat(
		keyed(1, 1, 1, "RW insert",
			Command{Name: "linsert", Arity: 5, Flags: "write denyoom", Syntax: "key <BEFORE | AFTER> pivot element", Since: "2.2.0",
				parse: parseLInsert, Summary: "Insert an element next to the first one that equals pivot. Returns the new length, or -1 if none does."}),
		keyed(1, 1, 1, "RW update",
			Command{Name: "lset", Arity: 4, Flags: "write denyoom", Syntax: "key index element", Since: "1.0.0",
				parse: parseLSet, Summary: "Replace the element at an index."}),
		keyed(1, 1, 1, "RW delete",
			Command{Name: "lrem", Arity: 4, Flags: "write", Syntax: "key count element", Since: "1.0.0", parse: parseLRem,
				Summary: "Remove the first count occurrences of an element: the last ones if count is negative, or all if it is 0. Returns how many."},
			Command{Name: "ltrim", Arity: 4, Flags: "write", Syntax: "key start stop", Since: "1.0.0",
				parse: parseLTrim, Summary: "Keep only the elements from start to stop, inclusive."}),
		keyed(1, 1, 1, "RO access",
			Command{Name: "lpos", Arity: -3, Flags: "readonly", Syntax: "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
				Since: "6.0.6", parse: parseLPos, Summary: "Return the index of a matching element, or with COUNT the indexes of several."}))
}

// listEdit computes the new elements of a list and a reply. It may modify items, and returns
// changed false to write nothing.
type listEdit func(items [][]byte) (next [][]byte, changed bool, reply func(*resp.Writer))

// editRequest returns a request that applies edit to a list in a transaction.
func editRequest(key []byte, edit listEdit) request {
	return request{run: func(ctx context.Context, c *call) error {
		var reply func(*resp.Writer)
		err := c.transact(ctx, func(tx *call) error {
			return tx.editList(ctx, key, func(items [][]byte) (next [][]byte, changed bool) {
				next, changed, reply = edit(items)
				return next, changed
			})
		})
		if err == nil {
			reply(c.w)
		}
		return err
	}}
}

func intReply(n int) func(*resp.Writer)         { return func(w *resp.Writer) { w.Int(int64(n)) } }
func errorReply(text string) func(*resp.Writer) { return func(w *resp.Writer) { w.Error(text) } }
func okReply(w *resp.Writer)                    { w.SimpleString("OK") }

func parseLInsert(p *parser) request {
	key, offset := p.lookup(), 0
	if p.is("AFTER") {
		offset = 1
	} else if !p.is("BEFORE") {
		p.fail(errSyntax)
	}
	pivot, element := p.next(), p.next()
	return editRequest(key, func(items [][]byte) ([][]byte, bool, func(*resp.Writer)) {
		i := slices.IndexFunc(items, func(item []byte) bool { return bytes.Equal(item, pivot) })
		if i < 0 {
			return nil, false, intReply(-min(len(items), 1)) // 0 for a missing key
		}
		return slices.Insert(items, i+offset, element), true, intReply(len(items) + 1)
	})
}

func parseLSet(p *parser) request {
	key, index, element := p.lookup(), p.int(), p.next()
	return editRequest(key, func(items [][]byte) ([][]byte, bool, func(*resp.Writer)) {
		i, ok := listIndex(index, len(items))
		switch {
		case len(items) == 0:
			return nil, false, errorReply(errNoSuchKey)
		case !ok:
			return nil, false, errorReply("ERR index out of range")
		}
		items[i] = element
		return items, true, okReply
	})
}

func parseLRem(p *parser) request {
	key, count, element := p.lookup(), p.int(), p.next()
	return editRequest(key, func(items [][]byte) ([][]byte, bool, func(*resp.Writer)) {
		if count < 0 {
			slices.Reverse(items)
		}
		removed := int64(0)
		items = slices.DeleteFunc(items, func(item []byte) bool {
			if count != 0 && (removed == count || removed == -count) || !bytes.Equal(item, element) {
				return false
			}
			removed++
			return true
		})
		if count < 0 {
			slices.Reverse(items)
		}
		return items, removed > 0, intReply(int(removed))
	})
}

func parseLTrim(p *parser) request {
	key, start, stop := p.lookup(), p.int(), p.int()
	return editRequest(key, func(items [][]byte) ([][]byte, bool, func(*resp.Writer)) {
		kept := listRange(items, start, stop)
		return kept, len(kept) != len(items), okReply
	})
}

func parseLPos(p *parser) request {
	key, element := p.lookup(), p.next()
	rank, count, most, counted := int64(1), int64(1), int64(0), false
	nonNegative := func(option string) int64 {
		n, ok := parseInt(p.next())
		if !ok || n < 0 {
			p.fail("ERR " + option + " can't be negative")
		}
		return n
	}
	for p.more() {
		switch {
		case p.is("RANK"):
			if rank = p.int(); rank == 0 {
				p.fail("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
			} else if rank == math.MinInt64 {
				p.fail("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
			}
		case p.is("COUNT"):
			count, counted = nonNegative("COUNT"), true
		case p.is("MAXLEN"):
			most = nonNegative("MAXLEN")
		default:
			p.fail(errSyntax)
		}
	}
	return readList(key, func(w *resp.Writer, items [][]byte) {
		var found []int
		skip := max(rank, -rank) - 1
		for step := 0; step < len(items) && (most == 0 || int64(step) < most) && (count == 0 || int64(len(found)) < count); step++ {
			i := step
			if rank < 0 {
				i = len(items) - 1 - step
			}
			if bytes.Equal(items[i], element) {
				if skip--; skip < 0 {
					found = append(found, i)
				}
			}
		}
		if counted {
			w.Array(len(found))
		} else if len(found) == 0 {
			w.Null()
		}
		for _, i := range found {
			w.Int(int64(i))
		}
	})
}
