package commands

import (
	"context"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

func listRows() []Command {
	const push = "key element [element ...]"
	return collectionRows("list", "list", slices.Concat(
		keyed(1, 1, 1, "RW insert",
			Command{Name: "lpush", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "1.0.0",
				parse: parsePush(true, true), Summary: "Prepend elements to a list. Returns the new length."},
			Command{Name: "rpush", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "1.0.0",
				parse: parsePush(false, true), Summary: "Append elements to a list. Returns the new length."},
			Command{Name: "lpushx", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "2.2.0",
				parse: parsePush(true, false), Summary: "Like LPUSH, but only if the list exists."},
			Command{Name: "rpushx", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "2.2.0",
				parse: parsePush(false, false), Summary: "Like RPUSH, but only if the list exists."},
			Command{Name: "linsert", Arity: 5, Flags: "write denyoom", Syntax: "key <BEFORE | AFTER> pivot element", Since: "2.2.0",
				Complexity: wholeKey, parse: parseLInsert,
				Summary: "Insert an element next to the first one that equals pivot. Returns the new length, or -1 if none does."}),
		keyed(1, 1, 1, "RW access delete",
			Command{Name: "lpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", parse: parsePop(true),
				Summary: "Remove and return the first element of a list, or the first count elements."},
			Command{Name: "rpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", parse: parsePop(false),
				Summary: "Remove and return the last element of a list, or the last count elements."}),
		keyed(1, 1, 1, "RW update",
			Command{Name: "lset", Arity: 4, Flags: "write denyoom", Syntax: "key index element", Since: "1.0.0",
				parse: parseLSet, Summary: "Replace the element at an index."}),
		keyed(1, 1, 1, "RW delete",
			Command{Name: "lrem", Arity: 4, Flags: "write", Syntax: "key count element", Since: "1.0.0", Complexity: wholeKey, parse: parseLRem,
				Summary: "Remove the first count occurrences of an element: the last ones if count is negative, or all if it is 0. Returns how many."},
			Command{Name: "ltrim", Arity: 4, Flags: "write", Syntax: "key start stop", Since: "1.0.0",
				parse: parseLTrim, Summary: "Keep only the elements from start to stop, inclusive."}),
		keyed(1, 1, 1, "RO access",
			Command{Name: "lindex", Arity: 3, Flags: "readonly", Syntax: "key index", Since: "1.0.0", parse: parseLIndex,
				Summary: "Return the element at an index. Negative indexes count from the end."},
			Command{Name: "lrange", Arity: 4, Flags: "readonly", Syntax: "key start stop", Since: "1.0.0", parse: parseLRange,
				Summary: "Return the elements from start to stop, inclusive."},
			Command{Name: "lpos", Arity: -3, Flags: "readonly", Syntax: "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
				Since: "6.0.6", Complexity: wholeKey, parse: parseLPos,
				Summary: "Return the index of a matching element, or with COUNT the indexes of several."}),
		keyed(1, 1, 1, "RO",
			Command{Name: "llen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Complexity: "O(1)",
				parse: parseLength(mvcc.TypeList), Summary: "Return the length of a list."}),
		listPopRows()))
}

// listPopRows returns the commands that pop from several lists, move an element or block.
func listPopRows() []Command {
	const side = "<LEFT | RIGHT>"
	const mpop = "numkeys key [key ...] " + side + " [COUNT count]"
	return slices.Concat(
		keyed(1, -2, 1, "RW access delete",
			Command{Name: "blpop", Arity: -3, Flags: "write blocking", Syntax: "key [key ...] timeout", Since: "2.0.0",
				parse: parseBlockingPop(mvcc.TypeList, true),
				Summary: "Pop the first element of the first non-empty list, waiting up to timeout seconds (0: no limit). " +
					"Returns the key and the element, or nil on timeout."},
			Command{Name: "brpop", Arity: -3, Flags: "write blocking", Syntax: "key [key ...] timeout", Since: "2.0.0",
				parse: parseBlockingPop(mvcc.TypeList, false), Summary: "Like BLPOP, but pop the last element."}),
		keyed(1, 2, 1, "RW access delete;RW insert",
			Command{Name: "lmove", Arity: 5, Flags: "write denyoom", Syntax: "source destination " + side + " " + side, Since: "6.2.0",
				parse: parseListMove(true, false), Summary: "Pop an element from one list, push it to another, and return it."},
			Command{Name: "blmove", Arity: 6, Flags: "write denyoom blocking", Since: "6.2.0", parse: parseListMove(true, true),
				Syntax: "source destination " + side + " " + side + " timeout", Summary: "Like LMOVE, but wait up to timeout seconds for an element."},
			Command{Name: "rpoplpush", Arity: 3, Flags: "write denyoom", Syntax: "source destination", Since: "1.2.0",
				parse: parseListMove(false, false), Summary: "Like LMOVE with RIGHT LEFT."},
			Command{Name: "brpoplpush", Arity: 4, Flags: "write denyoom blocking", Syntax: "source destination timeout",
				Since: "2.2.0", parse: parseListMove(false, true), Summary: "Like BLMOVE with RIGHT LEFT."}),
		[]Command{
			{Name: "lmpop", Arity: -4, Flags: "write movablekeys", NumKeysAt: 1, Access: "RW access delete", Syntax: mpop, Since: "7.0.0",
				parse:   parseMultiPop(mvcc.TypeList, false),
				Summary: "Pop up to count elements from the first non-empty list. Returns the key and the elements."},
			{Name: "blmpop", Arity: -5, Flags: "write blocking movablekeys", NumKeysAt: 2, Access: "RW access delete", Syntax: "timeout " + mpop,
				Since: "7.0.0", parse: parseMultiPop(mvcc.TypeList, true), Summary: "Like LMPOP, but wait up to timeout seconds for an element."},
		})
}

func parsePush(left, create bool) func(p *parser) request {
	return func(p *parser) request {
		takeKey := p.name
		if !create {
			takeKey = p.lookup
		}
		return one(&op.ListPush{Key: takeKey(), Elements: p.elements(), Left: left, IfExists: !create}, replyInt)
	}
}

var replyPoppedElements = withElements(func(w *resp.Writer, res *op.Result, all [][]byte) {
	if !res.Found {
		w.NullArray()
		return
	}
	writeItems(w, all)
})

func parsePop(left bool) func(p *parser) request {
	return func(p *parser) request {
		o := &op.ListPop{Key: p.lookup(), Left: left, Count: 1}
		if len(p.args) > 1 {
			p.failArity()
		}
		if !p.more() {
			return one(o, replyElement)
		}
		o.Count = p.atLeast(0, errNotPositive)
		return one(o, replyPoppedElements)
	}
}

func parseLIndex(p *parser) request {
	key, index := p.lookup(), p.int()
	return one(&op.ListRange{Key: key, Start: index, Stop: index}, replyElement)
}

func parseLRange(p *parser) request {
	return one(&op.ListRange{Key: p.lookup(), Start: p.int(), Stop: p.int()}, replyElements)
}

func parseLInsert(p *parser) request {
	o := &op.ListInsert{Key: p.lookup(), After: p.either("AFTER", "BEFORE"), Pivot: p.next(), Element: p.value()}
	return one(o, replyInt)
}

func parseLSet(p *parser) request {
	o := &op.ListSet{Key: p.lookup(), Index: p.int(), Element: p.value()}
	if p.emptyName {
		p.fail(errNoSuchKey)
	}
	return one(o, replyOK)
}

func parseLRem(p *parser) request {
	return one(&op.ListRemove{Key: p.lookup(), Count: p.int(), Element: p.next()}, replyInt)
}

func parseLTrim(p *parser) request {
	return one(&op.ListTrim{Key: p.lookup(), Start: p.int(), Stop: p.int()}, replyOK)
}

func parseLPos(p *parser) request {
	o, counted := &op.ListFind{Key: p.lookup(), Element: p.next(), Rank: 1, Count: 1}, false
	for p.more() {
		switch {
		case len(p.args) < 2:
			p.fail(errSyntax)
		case p.is("RANK"):
			if o.Rank = p.signedCount(); o.Rank == 0 {
				p.fail("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
					"or use negative to start from the end of the list")
			}
		case p.is("COUNT"):
			o.Count, counted = p.atLeast(0, "ERR COUNT can't be negative"), true
		case p.is("MAXLEN"):
			o.MaxLen = p.atLeast(0, "ERR MAXLEN can't be negative")
		default:
			p.fail(errSyntax)
		}
	}
	return one(o, withElements(func(w *resp.Writer, _ *op.Result, found [][]byte) {
		if counted {
			w.Array(len(found))
		} else if len(found) == 0 {
			w.Null()
		}
		for _, text := range found {
			i, _ := parseInt(text)
			w.Int(i)
		}
	}))
}

// either consumes one of two words and reports whether it was the first.
func (p *parser) either(first, second string) bool {
	is := p.is(first)
	if !is && !p.is(second) {
		p.fail(errSyntax)
	}
	return is
}

func parseListMove(sides, blocking bool) func(p *parser) request {
	return func(p *parser) request {
		b := &popCommand{typ: mvcc.TypeList, keys: [][]byte{p.lookup()}, count: 1, to: p.name(), toLeft: true}
		if sides {
			b.first, b.toLeft = p.either("LEFT", "RIGHT"), p.either("LEFT", "RIGHT")
		}
		if blocking {
			b.wait = parseTimeout(p, p.next())
		}
		b.write = func(w *resp.Writer, got popped) { w.Bulk(got.elements[0]) }
		return b.request(blocking)
	}
}

// move moves one element in a transaction. It pushes before it pops, so a destination of the wrong
// type changes nothing, and a rotation keeps the key and its expiry time.
func (b *popCommand) move(ctx context.Context, tx *call, source []byte) ([][]byte, error) {
	index := int64(-1)
	if b.first {
		index = 0
	}
	res, err := tx.one(ctx, &op.ListRange{Key: source, Start: index, Stop: index})
	if err != nil || !res.Found {
		return nil, err
	}
	element, err := elementsOf(res)
	if err == nil {
		_, err = tx.one(ctx, &op.ListPush{Key: b.to, Elements: element, Left: b.toLeft})
	}
	if err == nil {
		_, err = tx.one(ctx, b.popOp(source))
	}
	return element, err
}
