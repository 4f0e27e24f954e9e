package data

import (
	"bytes"
	"context"
	"math"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

func sortedRangeRows() []command.Row {
	const limit, options = " [LIMIT offset count]", " [BYSCORE | BYLEX] [REV] [LIMIT offset count]"
	read := func(name, syntax, since, summary string, form rangeForm) command.Row {
		return command.Row{Name: name, Arity: -4, Flags: "readonly", Syntax: syntax, Since: since, Summary: summary, Parse: form.parse}
	}
	remove := func(name, syntax, since, summary string, by op.Order) command.Row {
		return command.Row{Name: name, Arity: 4, Flags: "write", Syntax: syntax, Since: since, Summary: summary, Parse: func(p *command.Parser) command.Request {
			return command.One(&op.SortedRemoveRange{Key: p.Lookup(), Range: toRange(p, by, p.Next(), p.Next())}, command.ReplyInt)
		}}
	}
	count := func(name, since, summary string, by op.Order) command.Row {
		return command.Row{Name: name, Arity: 4, Flags: "readonly fast", Syntax: "key min max", Since: since, Summary: summary,
			Complexity: "O(log N) where N is the size of the sorted set", Parse: func(p *command.Parser) command.Request {
				return command.One(&op.SortedRange{Key: p.Lookup(), Range: toRange(p, by, p.Next(), p.Next()), CountOnly: true}, command.ReplyInt)
			}}
	}
	return slices.Concat(
		command.Keyed(1, 1, 1, "RO access",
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
		command.Keyed(1, 1, 1, "RW delete",
			remove("zremrangebyrank", "key start stop", "2.0.0", "Remove the members in a range of ranks. Returns how many.", op.ByRank),
			remove("zremrangebyscore", "key min max", "1.2.0", "Remove the members in a range of scores. Returns how many.", op.ByScore),
			remove("zremrangebylex", "key min max", "2.8.9", "Remove the members in a range of bytes. Returns how many.", op.ByMember)),
		command.Keyed(1, 2, 1, "OW update;RO access",
			command.Row{Name: "zrangestore", Arity: -5, Flags: "write denyoom", Syntax: "destination source min max" + options, Since: "6.2.0",
				Parse: parseZRangeStore, Summary: "Store the result of ZRANGE. Returns its size."}))
}

// rangeForm is what the name of a ZRANGE command implies.
type rangeForm struct {
	by      op.Order
	reverse bool
	open    bool // options select the order and the direction
	store   bool
}

func (f rangeForm) parse(p *command.Parser) command.Request {
	o, withScores := f.take(p)
	return command.One(o, withElements(layout{op.TypeSortedSet, withScores}.write))
}

func parseZRangeStore(p *command.Parser) command.Request {
	to := p.Name()
	o, _ := rangeForm{open: true, store: true}.take(p)
	return storeRequest(p, to, op.TypeSortedSet, func(ctx context.Context, w *workspace) ([]op.Scored, error) {
		members, _, err := w.read(ctx, o, op.TypeSortedSet)
		return members, err
	})
}

// take consumes a key, two bounds and the options.
func (f rangeForm) take(p *command.Parser) (o *op.SortedRange, withScores bool) {
	key, low, high := p.Lookup(), p.Next(), p.Next()
	offset, count := int64(0), int64(-1)
	for p.More() {
		switch {
		case !f.store && p.Is("WITHSCORES"):
			withScores = true
		case len(p.Args) > 2 && p.Is("LIMIT"):
			offset, count = p.Int(), p.Int()
		case f.open && !f.reverse && p.Is("REV"):
			f.reverse = true
		case f.open && f.by == op.ByRank && p.Is("BYSCORE"):
			f.by = op.ByScore
		case f.open && f.by == op.ByRank && p.Is("BYLEX"):
			f.by = op.ByMember
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	switch {
	case count != -1 && f.by == op.ByRank:
		p.Fail("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	case withScores && f.by == op.ByMember:
		p.Fail("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
	case f.reverse && f.by != op.ByRank:
		low, high = high, low
	}
	r := toRange(p, f.by, low, high)
	r.Reverse, r.Limited, r.Offset, r.Count = f.reverse, true, offset, count
	return &op.SortedRange{Key: key, Range: r}, withScores
}

func toRange(p *command.Parser, by op.Order, low, high []byte) op.Range {
	return op.Range{By: by, Min: toBound(p, by, low), Max: toBound(p, by, high)}
}

func toBound(p *command.Parser, by op.Order, arg []byte) (b op.Bound) {
	if by == op.ByRank {
		return op.Bound{Rank: p.ToInt(arg)}
	}
	rest, exclusive := bytes.CutPrefix(arg, []byte("("))
	b.Exclusive = exclusive
	switch {
	case by == op.ByScore:
		var ok bool
		if b.Score, _, ok = strtod(bytes.TrimLeft(rest, " \t\n\v\f\r")); !ok && len(rest) > 0 {
			p.Fail("ERR min or max is not a float")
		}
	case string(arg) == "-":
		b.Score = math.Inf(-1)
	case string(arg) == "+":
		b.Score = math.Inf(1)
	case exclusive || bytes.HasPrefix(arg, []byte("[")):
		b.Member = arg[1:]
	default:
		p.Fail("ERR min or max not valid string range item")
	}
	return b
}
