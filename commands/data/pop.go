package data

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
)

// forever is the timeout of a wait without a limit.
const forever = 100 * 365 * 24 * time.Hour

// popCommand pops from the first non-empty of some lists or sorted sets.
type popCommand struct {
	typ   op.Type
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
func parseBlockingPop(typ op.Type, first bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		b := &popCommand{typ: typ, keys: p.SomeLookups(int64(len(p.Args) - 1)), first: first, count: 1}
		checkWaitKeys(p, b.keys)
		b.wait = parseTimeout(p, p.Next())
		b.write = b.writePop
		return b.request(true)
	}
}

func (b *popCommand) writeMove(w *resp.Writer, got popped) { w.Bulk(got.elements[0]) }

func (b *popCommand) writePop(w *resp.Writer, got popped) {
	w.Array(1 + len(got.elements))
	w.Bulk(op.ClientName(got.key))
	w.Bulk(got.elements[0])
	if b.typ == op.TypeSortedSet {
		w.Score(collection.FlatScore(got.elements[1]))
	}
}

// parseMultiPop returns the parser of LMPOP, BLMPOP, ZMPOP or BZMPOP.
func parseMultiPop(typ op.Type, blocking bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		var timeout []byte
		if blocking {
			timeout = p.Next()
		}
		n := p.AtLeast(1, errNoNumKeys)
		if n >= int64(len(p.Args)) {
			p.Fail(command.ErrSyntax)
		}
		if p.Err != "" {
			return command.Request{}
		}
		b := &popCommand{typ: typ, keys: p.SomeLookups(n), count: 1}
		if typ == op.TypeList {
			b.first = p.Either("LEFT", "RIGHT")
		} else {
			b.first = p.Either("MIN", "MAX")
		}
		if len(p.Args) > 1 && p.Is("COUNT") {
			b.count = p.AtLeast(1, "ERR count should be greater than 0")
		}
		p.End()
		if blocking {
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
	if b.typ == op.TypeList {
		command.WriteItems(w, got.elements)
		return
	}
	w.Array(len(got.elements) / 2)
	for pair := range slices.Chunk(got.elements, 2) {
		writeScoredFlat(w, nil, pair)
	}
}

func checkWaitKeys(p *command.Parser, keys [][]byte) {
	if len(keys) > p.Limits.Watches {
		p.Fail(fmt.Sprintf("ERR too many keys to wait for (limit %d)", p.Limits.Watches))
	}
}

// parseTimeout parses the timeout of a blocking command, in seconds.
func parseTimeout(p *command.Parser, arg []byte) time.Duration {
	seconds, ok := parseScore(arg)
	millis := math.Ceil(seconds * 1000)
	switch {
	case !ok:
		p.Fail(command.ErrTimeoutFloat)
	case seconds < 0:
		p.Fail(command.ErrTimeoutMinus)
	case millis >= float64(math.MaxInt64-p.Now().UnixMilli()):
		p.Fail("ERR timeout is out of range")
	case millis > 0 && millis < float64(forever.Milliseconds()):
		return time.Duration(millis) * time.Millisecond
	}
	return forever
}

// request returns the request for b. Inside a transaction even a blocking command tries only once.
func (b *popCommand) request(blocking bool) command.Request {
	r := command.Request{Run: func(ctx context.Context, c *command.Call) error {
		got, err := b.try(ctx, c)
		switch {
		case err != nil:
		case len(got.elements) == 0 && b.to != nil:
			c.W.Null()
		default:
			b.reply(c.W, got)
		}
		return err
	}}
	if blocking {
		r.Block = b.popOrWait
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
	if b.typ == op.TypeList {
		return &op.ListPop{Key: key, Left: b.first, Count: b.count}
	}
	return &op.SortedPop{Key: key, Highest: !b.first, Count: b.count}
}

// try pops from the first non-empty key.
func (b *popCommand) try(ctx context.Context, c *command.Call) (got popped, err error) {
	if len(b.keys) == 1 && b.to == nil {
		return b.popFrom(ctx, c, b.keys[0])
	}
	err = c.Transact(ctx, func(tx *command.Call) error {
		for _, key := range b.keys {
			if got, err = b.popFrom(ctx, tx, key); err != nil || len(got.elements) > 0 {
				break
			}
		}
		return err
	})
	return got, err
}

func (b *popCommand) popFrom(ctx context.Context, c *command.Call, key []byte) (got popped, err error) {
	got.key = key
	if b.to != nil {
		got.elements, err = b.move(ctx, c, key)
		return got, err
	}
	res, err := c.One(ctx, b.popOp(key))
	if err == nil {
		got.elements, err = elementsOf(res)
	}
	return got, err
}
