package commands

import (
	"bytes"
	"context"
	"math"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

func sortedRangeRows() []Command {
	const limit, options = " [LIMIT offset count]", " [BYSCORE | BYLEX] [REV] [LIMIT offset count]"
	read := func(name, syntax, since, summary string, form rangeForm) Command {
		return Command{Name: name, Arity: -4, Flags: "readonly", Syntax: syntax, Since: since, Summary: summary, parse: form.parse}
	}
	remove := func(name, syntax, since, summary string, by op.Order) Command {
		return Command{Name: name, Arity: 4, Flags: "write", Syntax: syntax, Since: since, Summary: summary, parse: func(p *parser) request {
			return one(&op.SortedRemoveRange{Key: p.lookup(), Range: p.toRange(by, p.next(), p.next())}, replyInt)
		}}
	}
	count := func(name, since, summary string, by op.Order) Command {
		return Command{Name: name, Arity: 4, Flags: "readonly fast", Syntax: "key min max", Since: since, Summary: summary,
			Complexity: "O(log N) where N is the size of the sorted set", parse: func(p *parser) request {
				return one(&op.SortedRange{Key: p.lookup(), Range: p.toRange(by, p.next(), p.next()), CountOnly: true}, replyInt)
			}}
	}
	return slices.Concat(
		keyed(1, 1, 1, "RO access",
			read("zrange", "key start stop"+options+" [WITHSCORES]", "1.2.0",
				"Return the members in a range of ranks, scores or bytes.", rangeForm{open: true}),
			read("zrevrange", "key start stop [WITHSCORES]", "1.2.0", "Like ZRANGE with REV.", rangeForm{reverse: true}),
			read("zrangebyscore", "key min max [WITHSCORES]"+limit, "1.0.5", "Like ZRANGE with BYSCORE.", rangeForm{by: op.ByScore}),
			read("zrevrangebyscore", "key max min [WITHSCORES]"+limit, "2.2.0", "Like ZRANGE with BYSCORE and REV.",
				rangeForm{by: op.ByScore, reverse: true}),
			read("zrangebylex", "key min max"+limit, "2.8.9", "Like ZRANGE with BYLEX.", rangeForm{by: op.ByMember}),
			read("zrevrangebylex", "key max min"+limit, "2.8.9", "Like ZRANGE with BYLEX and REV.", rangeForm{by: op.ByMember, reverse: true}),
			count("zcount", "2.0.0", "Return the number of members in a range of scores.", op.ByScore),
			count("zlexcount", "2.8.9", "Return the number of members in a range of bytes. All scores must be equal.", op.ByMember)),
		keyed(1, 1, 1, "RW delete",
			remove("zremrangebyrank", "key start stop", "2.0.0", "Remove the members in a range of ranks. Returns how many.", op.ByRank),
			remove("zremrangebyscore", "key min max", "1.2.0", "Remove the members in a range of scores. Returns how many.", op.ByScore),
			remove("zremrangebylex", "key min max", "2.8.9", "Remove the members in a range of bytes. Returns how many.", op.ByMember)),
		keyed(1, 2, 1, "OW update;RO access",
			Command{Name: "zrangestore", Arity: -5, Flags: "write denyoom", Syntax: "destination source min max" + options, Since: "6.2.0",
				parse: parseZRangeStore, Summary: "Store the result of ZRANGE. Returns its size."}))
}

// rangeForm is what the name of a ZRANGE command implies.
type rangeForm struct {
	by      op.Order
	reverse bool
	open    bool // options select the order and the direction
	store   bool
}

func (f rangeForm) parse(p *parser) request {
	o, withScores := f.take(p)
	return one(o, withElements(layout{mvcc.TypeSortedSet, withScores}.write))
}

func parseZRangeStore(p *parser) request {
	to := p.name()
	o, _ := rangeForm{open: true, store: true}.take(p)
	return storeRequest(p, to, mvcc.TypeSortedSet, func(ctx context.Context, c *call) ([]op.Scored, error) {
		res, err := c.one(ctx, o)
		if err != nil {
			return nil, err
		}
		all, err := elementsOf(res)
		return scoredOf(all), err
	})
}

// take consumes a key, two bounds and the options.
func (f rangeForm) take(p *parser) (o *op.SortedRange, withScores bool) {
	key, low, high := p.lookup(), p.next(), p.next()
	offset, count := int64(0), int64(-1)
	for p.more() {
		switch {
		case !f.store && p.is("WITHSCORES"):
			withScores = true
		case len(p.args) > 2 && p.is("LIMIT"):
			offset, count = p.int(), p.int()
		case f.open && !f.reverse && p.is("REV"):
			f.reverse = true
		case f.open && f.by == op.ByRank && p.is("BYSCORE"):
			f.by = op.ByScore
		case f.open && f.by == op.ByRank && p.is("BYLEX"):
			f.by = op.ByMember
		default:
			p.fail(errSyntax)
		}
	}
	switch {
	case count != -1 && f.by == op.ByRank:
		p.fail("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	case withScores && f.by == op.ByMember:
		p.fail("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
	case f.reverse && f.by != op.ByRank:
		low, high = high, low
	}
	r := p.toRange(f.by, low, high)
	r.Reverse, r.Limited, r.Offset, r.Count = f.reverse, true, offset, count
	return &op.SortedRange{Key: key, Range: r}, withScores
}

func (p *parser) toRange(by op.Order, low, high []byte) op.Range {
	return op.Range{By: by, Min: p.toBound(by, low), Max: p.toBound(by, high)}
}

func (p *parser) toBound(by op.Order, arg []byte) (b op.Bound) {
	if by == op.ByRank {
		return op.Bound{Rank: p.toInt(arg)}
	}
	rest, exclusive := bytes.CutPrefix(arg, []byte("("))
	b.Exclusive = exclusive
	switch {
	case by == op.ByScore:
		var ok bool
		if b.Score, _, ok = strtod(bytes.TrimLeft(rest, " \t\n\v\f\r")); !ok && len(rest) > 0 {
			p.fail("ERR min or max is not a float")
		}
	case string(arg) == "-":
		b.Score = math.Inf(-1)
	case string(arg) == "+":
		b.Score = math.Inf(1)
	case exclusive || bytes.HasPrefix(arg, []byte("[")):
		b.Member = arg[1:]
	default:
		p.fail("ERR min or max not valid string range item")
	}
	return b
}
