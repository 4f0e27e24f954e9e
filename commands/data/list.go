package data

import (
	"context"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func listRows() []command.Row {
	const push = "key element [element ...]"
	return collectionRows("list", "list", slices.Concat(
		command.Keyed(1, 1, 1, "RW insert",
			command.Row{Name: "lpush", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "1.0.0",
				Parse: parsePush(true, true), Summary: "Prepend elements to a list. Returns the new length."},
			command.Row{Name: "rpush", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "1.0.0",
				Parse: parsePush(false, true), Summary: "Append elements to a list. Returns the new length."},
			command.Row{Name: "lpushx", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "2.2.0",
				Parse: parsePush(true, false), Summary: "Like LPUSH, but only if the list exists."},
			command.Row{Name: "rpushx", Arity: -3, Flags: "write denyoom fast", Syntax: push, Since: "2.2.0",
				Parse: parsePush(false, false), Summary: "Like RPUSH, but only if the list exists."},
			command.Row{Name: "linsert", Arity: 5, Flags: "write denyoom", Syntax: "key <BEFORE | AFTER> pivot element", Since: "2.2.0",
				Complexity: wholeKey, Parse: parseLInsert,
				Summary: "Insert an element next to the first one that equals pivot. Returns the new length, or -1 if none does."}),
		command.Keyed(1, 1, 1, "RW access delete",
			command.Row{Name: "lpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Parse: parsePop(true),
				Summary: "Remove and return the first element of a list, or the first count elements."},
			command.Row{Name: "rpop", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "1.0.0", Parse: parsePop(false),
				Summary: "Remove and return the last element of a list, or the last count elements."}),
		command.Keyed(1, 1, 1, "RW update",
			command.Row{Name: "lset", Arity: 4, Flags: "write denyoom", Syntax: "key index element", Since: "1.0.0",
				Parse: parseLSet, Summary: "Replace the element at an index."}),
		command.Keyed(1, 1, 1, "RW delete",
			command.Row{Name: "lrem", Arity: 4, Flags: "write", Syntax: "key count element", Since: "1.0.0", Complexity: wholeKey, Parse: parseLRem,
				Summary: "Remove the first count occurrences of an element: the last ones if count is negative, or all if it is 0. Returns how many."},
			command.Row{Name: "ltrim", Arity: 4, Flags: "write", Syntax: "key start stop", Since: "1.0.0",
				Parse: parseLTrim, Summary: "Keep only the elements from start to stop, inclusive."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "lindex", Arity: 3, Flags: "readonly", Syntax: "key index", Since: "1.0.0", Parse: parseLIndex,
				Summary: "Return the element at an index. Negative indexes count from the end."},
			command.Row{Name: "lrange", Arity: 4, Flags: "readonly", Syntax: "key start stop", Since: "1.0.0", Parse: parseLRange,
				Summary: "Return the elements from start to stop, inclusive."},
			command.Row{Name: "lpos", Arity: -3, Flags: "readonly", Syntax: "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
				Since: "6.0.6", Complexity: wholeKey, Parse: parseLPos,
				Summary: "Return the index of a matching element, or with COUNT the indexes of several."}),
		command.Keyed(1, 1, 1, "RO",
			command.Row{Name: "llen", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.0.0", Complexity: "O(1)",
				Parse: parseLength(op.TypeList), Summary: "Return the length of a list."}),
		listPopRows()))
}

// listPopRows returns the commands that pop from several lists, move an element or block.
func listPopRows() []command.Row {
	const side = "<LEFT | RIGHT>"
	const mpop = "numkeys key [key ...] " + side + " [COUNT count]"
	return slices.Concat(
		command.Keyed(1, -2, 1, "RW access delete",
			command.Row{Name: "blpop", Arity: -3, Flags: "write blocking", Syntax: "key [key ...] timeout", Since: "2.0.0",
				Parse: parseBlockingPop(op.TypeList, true),
				Summary: "Pop the first element of the first non-empty list, waiting up to timeout seconds (0: no limit). " +
					"Returns the key and the element, or nil on timeout."},
			command.Row{Name: "brpop", Arity: -3, Flags: "write blocking", Syntax: "key [key ...] timeout", Since: "2.0.0",
				Parse: parseBlockingPop(op.TypeList, false), Summary: "Like BLPOP, but pop the last element."}),
		command.Keyed(1, 2, 1, "RW access delete;RW insert",
			command.Row{Name: "lmove", Arity: 5, Flags: "write denyoom", Syntax: "source destination " + side + " " + side, Since: "6.2.0",
				Parse: parseListMove(true, false), Summary: "Pop an element from one list, push it to another, and return it."},
			command.Row{Name: "blmove", Arity: 6, Flags: "write denyoom blocking", Since: "6.2.0", Parse: parseListMove(true, true),
				Syntax: "source destination " + side + " " + side + " timeout", Summary: "Like LMOVE, but wait up to timeout seconds for an element."},
			command.Row{Name: "rpoplpush", Arity: 3, Flags: "write denyoom", Syntax: "source destination", Since: "1.2.0",
				Parse: parseListMove(false, false), Summary: "Like LMOVE with RIGHT LEFT."},
			command.Row{Name: "brpoplpush", Arity: 4, Flags: "write denyoom blocking", Syntax: "source destination timeout",
				Since: "2.2.0", Parse: parseListMove(false, true), Summary: "Like BLMOVE with RIGHT LEFT."}),
		[]command.Row{
			{Name: "lmpop", Arity: -4, Flags: "write movablekeys", NumKeysAt: 1, Access: "RW access delete", Syntax: mpop, Since: "7.0.0",
				Parse:   parseMultiPop(op.TypeList, false),
				Summary: "Pop up to count elements from the first non-empty list. Returns the key and the elements."},
			{Name: "blmpop", Arity: -5, Flags: "write blocking movablekeys", NumKeysAt: 2, Access: "RW access delete", Syntax: "timeout " + mpop,
				Since: "7.0.0", Parse: parseMultiPop(op.TypeList, true), Summary: "Like LMPOP, but wait up to timeout seconds for an element."},
		})
}

func parsePush(left, create bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		takeKey := p.Name
		if !create {
			takeKey = p.Lookup
		}
		return command.One(&op.ListPush{Key: takeKey(), Elements: p.Elements(), Left: left, IfExists: !create}, command.ReplyInt)
	}
}

var replyPoppedElements = withElements(func(w *resp.Writer, res *op.Result, all [][]byte) {
	if !res.Found {
		w.NullArray()
		return
	}
	command.WriteItems(w, all)
})

func parsePop(left bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		o := &op.ListPop{Key: p.Lookup(), Left: left, Count: 1}
		if len(p.Args) > 1 {
			p.FailArity()
		}
		if !p.More() {
			return command.One(o, replyElement)
		}
		o.Count = p.AtLeast(0, command.ErrNotPositive)
		return command.One(o, replyPoppedElements)
	}
}

func parseLIndex(p *command.Parser) command.Request {
	key, index := p.Lookup(), p.Int()
	return command.One(&op.ListRange{Key: key, Start: index, Stop: index}, replyElement)
}

func parseLRange(p *command.Parser) command.Request {
	return command.One(&op.ListRange{Key: p.Lookup(), Start: p.Int(), Stop: p.Int()}, replyElements)
}

func parseLInsert(p *command.Parser) command.Request {
	o := &op.ListInsert{Key: p.Lookup(), After: p.Either("AFTER", "BEFORE"), Pivot: p.Next(), Element: p.Value()}
	return command.One(o, command.ReplyInt)
}

func parseLSet(p *command.Parser) command.Request {
	o := &op.ListSet{Key: p.Lookup(), Index: p.Int(), Element: p.Value()}
	if p.EmptyName {
		p.Fail(command.ErrNoSuchKey)
	}
	return command.One(o, command.ReplyOK)
}

func parseLRem(p *command.Parser) command.Request {
	return command.One(&op.ListRemove{Key: p.Lookup(), Count: p.Int(), Element: p.Next()}, command.ReplyInt)
}

func parseLTrim(p *command.Parser) command.Request {
	return command.One(&op.ListTrim{Key: p.Lookup(), Start: p.Int(), Stop: p.Int()}, command.ReplyOK)
}

func parseLPos(p *command.Parser) command.Request {
	o, counted := &op.ListFind{Key: p.Lookup(), Element: p.Next(), Rank: 1, Count: 1}, false
	for p.More() {
		switch {
		case len(p.Args) < 2:
			p.Fail(command.ErrSyntax)
		case p.Is("RANK"):
			o.Rank = p.SignedCount()
			if o.Rank == 0 {
				p.Fail("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
					"or use negative to start from the end of the list")
			}
		case p.Is("COUNT"):
			o.Count, counted = p.AtLeast(0, "ERR COUNT can't be negative"), true
		case p.Is("MAXLEN"):
			o.MaxLen = p.AtLeast(0, "ERR MAXLEN can't be negative")
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return command.One(o, withElements(func(w *resp.Writer, _ *op.Result, found [][]byte) {
		if counted {
			w.Array(len(found))
		} else if len(found) == 0 {
			w.Null()
		}
		for _, text := range found {
			i, _ := command.ParseInt(text)
			w.Int(i)
		}
	}))
}

func parseListMove(sides, blocking bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		b := &popCommand{typ: op.TypeList, keys: [][]byte{p.Lookup()}, count: 1, to: p.Name(), toLeft: true}
		if sides {
			b.first, b.toLeft = p.Either("LEFT", "RIGHT"), p.Either("LEFT", "RIGHT")
		}
		if blocking {
			b.wait = parseTimeout(p, p.Next())
		}
		b.write = b.writeMove
		return b.request(blocking)
	}
}

// move moves one element in a transaction. It pushes before it pops, so a destination of the wrong
// type changes nothing, and a rotation keeps the key and its expiry time.
func (b *popCommand) move(ctx context.Context, tx *command.Call, source []byte) ([][]byte, error) {
	index := int64(-1)
	if b.first {
		index = 0
	}
	res, err := tx.One(ctx, &op.ListRange{Key: source, Start: index, Stop: index})
	if err != nil || !res.Found {
		return nil, err
	}
	element, err := elementsOf(res)
	if err == nil {
		_, err = tx.One(ctx, &op.ListPush{Key: b.to, Elements: element, Left: b.toLeft})
	}
	if err == nil {
		_, err = tx.One(ctx, b.popOp(source))
	}
	return element, err
}
