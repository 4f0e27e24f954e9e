package commands

import (
	"context"
	"slices"

	"kahuna/internal/redis/resp"
)

// listMoveRows returns the commands that move an element between lists or pop from several.
func listMoveRows() []Command {
	const side, blocking = "<LEFT | RIGHT>", "list blocking"
	const mpop = "numkeys key [key ...] " + side + " [COUNT count]"
	return append(keyed(1, 2, 1, "RW access delete;RW insert",
		Command{Name: "lmove", Arity: 5, Flags: "write denyoom", Syntax: "source destination " + side + " " + side, Since: "6.2.0",
			parse: parseListMove(true, false), Summary: "Pop an element from one list, push it to another, and return it."},
		Command{Name: "blmove", Arity: 6, Flags: "write denyoom blocking", Categories: blocking, Since: "6.2.0", parse: parseListMove(true, true),
			Syntax: "source destination " + side + " " + side + " timeout", Summary: "Like LMOVE, but wait up to timeout seconds for an element."},
		Command{Name: "rpoplpush", Arity: 3, Flags: "write denyoom", Syntax: "source destination", Since: "1.2.0",
			parse: parseListMove(false, false), Summary: "Like LMOVE with RIGHT LEFT."},
		Command{Name: "brpoplpush", Arity: 4, Flags: "write denyoom blocking", Categories: blocking, Syntax: "source destination timeout",
			Since: "2.2.0", parse: parseListMove(false, true), Summary: "Like BLMOVE with RIGHT LEFT."}),
		Command{Name: "lmpop", Arity: -4, Flags: "write movablekeys", NumKeysAt: 1, Access: "RW access delete", Syntax: mpop, Since: "7.0.0",
			parse: parseMultiPop(false), Summary: "Pop up to count elements from the first non-empty list. Returns the key and the elements."},
		Command{Name: "blmpop", Arity: -5, Flags: "write blocking movablekeys", Categories: blocking, NumKeysAt: 2, Access: "RW access delete",
			Syntax: "timeout " + mpop, Since: "7.0.0", parse: parseMultiPop(true), Summary: "Like LMPOP, but wait up to timeout seconds for an element."})
}

// takeSide consumes LEFT or RIGHT and reports whether it was LEFT.
func takeSide(p *parser) bool {
	left := p.is("LEFT")
	if !left && !p.is("RIGHT") {
		p.fail(errSyntax)
	}
	return left
}

func parseListMove(sides, blocking bool) func(p *parser) request {
	return func(p *parser) request {
		b := &blockingPop{keys: [][]byte{p.lookup()}, count: 1, to: p.name(), toLeft: true}
		if sides {
			b.left, b.toLeft = takeSide(p), takeSide(p)
		}
		if blocking {
			b.wait = parseTimeout(p, p.next())
		}
		b.write = func(w *resp.Writer) { w.Bulk(b.elements[0]) }
		return b.request(blocking)
	}
}

func parseMultiPop(blocking bool) func(p *parser) request {
	return func(p *parser) request {
		var timeout []byte
		if blocking {
			timeout = p.next()
		}
		b := &blockingPop{count: 1}
		switch n, ok := parseInt(p.next()); {
		case !ok || n < 1:
			p.fail("ERR numkeys should be greater than 0")
		case n >= int64(len(p.args)):
			p.fail(errSyntax)
		default:
			rest := p.args[n:]
			p.args = p.args[:n]
			b.keys, p.args = p.lookups(), rest
		}
		if b.left = takeSide(p); p.is("COUNT") {
			n, ok := parseInt(p.next())
			if !ok || n < 1 {
				p.fail("ERR count should be greater than 0")
			}
			b.count = int(min(n, 1<<31))
		}
		if p.end(); blocking {
			checkWaitKeys(p, b.keys)
			b.wait = parseTimeout(p, timeout)
		}
		b.write = func(w *resp.Writer) {
			w.Array(2)
			w.Bulk(b.key)
			writeItems(w, b.elements)
		}
		return b.request(blocking)
	}
}

// move pops one element of the source and pushes it to the destination. A destination of the wrong
// type fails the command before anything is written.
func (b *blockingPop) move(ctx context.Context, tx *call) (err error) {
	source := b.keys[0]
	var rest [][]byte
	err = tx.editList(ctx, source, func(items [][]byte) ([][]byte, bool) {
		b.elements, rest = splitList(items, b.left, 1)
		if len(items) == 0 || !slices.Equal(source, b.to) {
			return nil, false
		}
		return pushed(rest, b.elements, b.toLeft), true // a rotation keeps the key and its expiry
	})
	if err != nil || len(b.elements) == 0 {
		return err
	}
	if b.key = source; slices.Equal(source, b.to) {
		return nil
	}
	err = tx.editList(ctx, b.to, func(items [][]byte) ([][]byte, bool) { return pushed(items, b.elements, b.toLeft), true })
	if err != nil {
		return err
	}
	return tx.editList(ctx, source, func([][]byte) ([][]byte, bool) { return rest, true })
}
