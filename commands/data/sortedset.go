package data

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
)

func sortedSetRows() []command.Row {
	const members = "key member [member ...]"
	return collectionRows("sorted-set", "sortedset", slices.Concat(
		command.Keyed(1, 1, 1, "RW update",
			command.Row{Name: "zadd", Arity: -4, Flags: "write denyoom fast", Since: "1.2.0", Parse: parseZAdd,
				Syntax:  "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
				Summary: "Add members to a sorted set or change their scores. Returns the number of new members; with CH, also of changed ones."}),
		command.Keyed(1, 1, 1, "RW access update",
			command.Row{Name: "zincrby", Arity: 4, Flags: "write denyoom fast", Syntax: "key increment member", Since: "1.2.0", Parse: parseZIncrBy,
				Summary: "Add to the score of a member. Returns the new score."}),
		command.Keyed(1, 1, 1, "RW delete",
			command.Row{Name: "zrem", Arity: -3, Flags: "write fast", Syntax: members, Since: "1.2.0", Parse: parseZRem,
				Summary: "Remove members from a sorted set. Returns the number removed."}),
		command.Keyed(1, 1, 1, "RO",
			command.Row{Name: "zcard", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.2.0", Complexity: "O(1)",
				Parse: parseLength(op.TypeSortedSet), Summary: "Return the number of members of a sorted set."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "zscore", Arity: 3, Flags: "readonly fast", Syntax: "key member", Since: "1.2.0", Parse: parseZScore(false),
				Summary: "Return the score of a member, or nil."},
			command.Row{Name: "zmscore", Arity: -3, Flags: "readonly fast", Syntax: members, Since: "6.2.0", Parse: parseZScore(true),
				Summary: "Return the scores of members, with nil for missing ones."},
			command.Row{Name: "zrank", Arity: -3, Flags: "readonly fast", Syntax: "key member [WITHSCORE]", Since: "2.0.0", Parse: parseZRank(false),
				Summary: "Return the rank of a member, counted from 0 at the lowest score, or nil."},
			command.Row{Name: "zrevrank", Arity: -3, Flags: "readonly fast", Syntax: "key member [WITHSCORE]", Since: "2.0.0", Parse: parseZRank(true),
				Summary: "Like ZRANK, but count from the highest score."},
			command.Row{Name: "zrandmember", Arity: -2, Flags: "readonly", Syntax: "key [count [WITHSCORES]]", Since: "6.2.0",
				Parse:   parseSample(op.TypeSortedSet, "WITHSCORES"),
				Summary: "Return a random member, or count distinct members. A negative count allows repeats."},
			command.Row{Name: "zscan", Arity: -3, Flags: "readonly", Syntax: "key cursor [MATCH pattern] [COUNT count]", Since: "2.8.0",
				Parse: parseElementScan(op.TypeSortedSet), Summary: "Iterate over the members and scores of a sorted set."}),
		sortedPopRows(), sortedRangeRows(), sortedAlgebraRows()))
}

func sortedPopRows() []command.Row {
	const mpop = "numkeys key [key ...] <MIN | MAX> [COUNT count]"
	return slices.Concat(
		command.Keyed(1, 1, 1, "RW access delete",
			command.Row{Name: "zpopmin", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "5.0.0", Parse: parseZPop(false),
				Summary: "Remove and return the member with the lowest score, or count of them, with their scores."},
			command.Row{Name: "zpopmax", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "5.0.0", Parse: parseZPop(true),
				Summary: "Like ZPOPMIN, for the highest scores."}),
		command.Keyed(1, -2, 1, "RW access delete",
			command.Row{Name: "bzpopmin", Arity: -3, Flags: "write blocking fast", Syntax: "key [key ...] timeout", Since: "5.0.0",
				Parse: parseBlockingPop(op.TypeSortedSet, true),
				Summary: "Pop the lowest member of the first non-empty sorted set, waiting up to timeout seconds (0: no limit). " +
					"Returns the key, the member and its score, or nil on timeout."},
			command.Row{Name: "bzpopmax", Arity: -3, Flags: "write blocking fast", Syntax: "key [key ...] timeout", Since: "5.0.0",
				Parse: parseBlockingPop(op.TypeSortedSet, false), Summary: "Like BZPOPMIN, for the highest member."}),
		[]command.Row{
			{Name: "zmpop", Arity: -4, Flags: "write movablekeys", NumKeysAt: 1, Access: "RW access delete", Syntax: mpop, Since: "7.0.0",
				Parse:   parseMultiPop(op.TypeSortedSet, false),
				Summary: "Pop up to count members from the first non-empty sorted set. Returns the key and the members with their scores."},
			{Name: "bzmpop", Arity: -5, Flags: "write blocking movablekeys", NumKeysAt: 2, Access: "RW access delete", Syntax: "timeout " + mpop,
				Since: "7.0.0", Parse: parseMultiPop(op.TypeSortedSet, true), Summary: "Like ZMPOP, but wait up to timeout seconds for a member."},
		})
}

func sortedAlgebraRows() []command.Row {
	const keys = "numkeys key [key ...]"
	const weighted = keys + " [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX>]"
	read := func(name, syntax, since, summary string, parse func(*command.Parser) command.Request) command.Row {
		return command.Row{Name: name, Arity: -3, Flags: "readonly movablekeys", NumKeysAt: 1, Access: "RO access", Syntax: syntax,
			Since: since, Complexity: wholeKeys, Summary: summary, Parse: parse}
	}
	store := func(name, syntax, since, summary string, operator setOperator) command.Row {
		return command.Row{Name: name, Arity: -4, Flags: "write denyoom movablekeys", FirstKey: 1, LastKey: 1, Step: 1, NumKeysAt: 2,
			Access: "OW update;RO access", Syntax: "destination " + syntax, Since: since, Complexity: wholeKeys, Summary: summary,
			Parse: parseSortedAlgebra(operator, true)}
	}
	return []command.Row{
		read("zunion", weighted+" [WITHSCORES]", "6.2.0", "Return the members of any of the sets or sorted sets, by combined score.",
			parseSortedAlgebra(union, false)),
		read("zinter", weighted+" [WITHSCORES]", "6.2.0", "Return the members that all the sets or sorted sets have, by combined score.",
			parseSortedAlgebra(intersection, false)),
		read("zdiff", keys+" [WITHSCORES]", "6.2.0", "Return the members of the first set or sorted set that no other has.",
			parseSortedAlgebra(difference, false)),
		read("zintercard", keys+" [LIMIT limit]", "7.0.0", "Return the size of the result of ZINTER, or limit if that is smaller.",
			func(p *command.Parser) command.Request { return interCardRequest(p, takeOperands(p, intersection)) }),
		store("zunionstore", weighted, "2.0.0", "Store the result of ZUNION. Returns its size.", union),
		store("zinterstore", weighted, "2.0.0", "Store the result of ZINTER. Returns its size.", intersection),
		store("zdiffstore", keys, "6.2.0", "Store the result of ZDIFF. Returns its size.", difference),
	}
}

// strtod parses a whole argument as the C function does. A number that is out of range becomes
// infinite or zero, and inRange is false.
func strtod(b []byte) (f float64, inRange, ok bool) {
	if bytes.IndexByte(b, '_') >= 0 {
		return 0, false, false
	}
	text, exponent := string(b), "eE"
	if bytes.ContainsAny(b, "xX") {
		if exponent = "pP"; !bytes.ContainsAny(b, exponent) {
			text += "p0"
		}
	}
	f, err := strconv.ParseFloat(text, 64)
	if math.IsNaN(f) || err != nil && !math.IsInf(f, 0) {
		return 0, false, false
	}
	if at := bytes.IndexAny(b, exponent); f == 0 && at > 0 {
		return f, !bytes.ContainsAny(b[:at], "123456789"), true
	}
	return f, err == nil, true
}

// parseScore parses a number that fits into a float64 or is infinite.
func parseScore(b []byte) (float64, bool) {
	f, inRange, ok := strtod(b)
	return f, ok && inRange
}

// score consumes a score, and fails with text if it is invalid.
func score(p *command.Parser, text string) float64 {
	f, ok := parseScore(p.Next())
	if !ok {
		p.Fail(text)
	}
	return f
}

func parseZAdd(p *command.Parser) command.Request {
	o, countChanged := &op.SortedAdd{Key: p.Name()}, false
	for options := true; options; {
		switch {
		case p.Is("NX"):
			o.IfMissing = true
		case p.Is("XX"):
			o.IfExists = true
		case p.Is("GT"):
			o.IfGreater = true
		case p.Is("LT"):
			o.IfLess = true
		case p.Is("CH"):
			countChanged = true
		case p.Is("INCR"):
			o.Increment = true
		default:
			options = false
		}
	}
	switch {
	case len(p.Args) == 0 || len(p.Args)%2 != 0:
		p.Fail(command.ErrSyntax)
	case o.IfMissing && o.IfExists:
		p.Fail("ERR XX and NX options at the same time are not compatible")
	case o.IfMissing && (o.IfGreater || o.IfLess), o.IfGreater && o.IfLess:
		p.Fail("ERR GT, LT, and/or NX options at the same time are not compatible")
	case o.Increment && len(p.Args) > 2:
		p.Fail("ERR INCR option supports a single increment-element pair")
	}
	o.Members = make([]op.Scored, 0, len(p.Args)/2)
	for p.More() {
		o.Members = append(o.Members, op.Scored{Score: score(p, command.ErrNotFloat), Member: p.Value()})
	}
	switch {
	case o.Increment:
		return command.One(o, replyScore)
	case countChanged:
		return command.One(o, func(w *resp.Writer, a command.ReplyInput) { w.Int(a.First().Int + a.First().Collection().Updated) })
	}
	return command.One(o, command.ReplyInt)
}

func parseZIncrBy(p *command.Parser) command.Request {
	o := &op.SortedAdd{Key: p.Name(), Members: []op.Scored{{Score: score(p, command.ErrNotFloat), Member: p.Value()}}, Increment: true}
	return command.One(o, replyScore)
}

// replyScore writes the score of the member in the result, or nil.
var replyScore = withElements(func(w *resp.Writer, _ *op.Result, member [][]byte) {
	if len(member) == 0 {
		w.Null()
		return
	}
	w.Score(collection.FlatScore(member[1]))
})

func parseZRem(p *command.Parser) command.Request {
	return command.One(&op.SortedRemove{Key: p.Lookup(), Members: p.Words()}, command.ReplyInt)
}

func parseZScore(several bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		return command.One(&op.SortedScores{Key: p.Lookup(), Members: p.Words()}, func(w *resp.Writer, a command.ReplyInput) {
			if several {
				w.Array(len(a.First().Items))
			}
			for _, it := range a.First().Items {
				if it.Deleted {
					w.Null()
				} else {
					w.Score(collection.FlatScore(it.Value))
				}
			}
		})
	}
}

func parseZRank(reverse bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		o := &op.SortedRank{Key: p.Lookup(), Member: p.Next(), Reverse: reverse}
		if len(p.Args) > 1 {
			p.FailArity()
		}
		withScore := p.Is("WITHSCORE")
		p.End()
		return command.One(o, withElements(func(w *resp.Writer, res *op.Result, member [][]byte) {
			switch {
			case len(member) == 0 && withScore:
				w.NullArray()
			case len(member) == 0:
				w.Null()
			case withScore:
				w.Array(2)
				w.Int(res.Int)
				w.Score(collection.FlatScore(member[1]))
			default:
				w.Int(res.Int)
			}
		}))
	}
}

func parseZPop(highest bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		o := &op.SortedPop{Key: p.Lookup(), Highest: highest, Count: 1}
		if len(p.Args) > 1 {
			p.Fail(command.ErrSyntax)
		}
		if !p.More() {
			return command.One(o, withElements(writeScoredFlat))
		}
		o.Count = p.AtLeast(0, command.ErrNotPositive)
		return command.One(o, withElements(layout{op.TypeSortedSet, true}.write))
	}
}

// writeScoredFlat writes members and scores as one array, in RESP3 too.
func writeScoredFlat(w *resp.Writer, _ *op.Result, all [][]byte) {
	w.Array(len(all))
	for pair := range slices.Chunk(all, 2) {
		w.Bulk(pair[0])
		w.Score(collection.FlatScore(pair[1]))
	}
}

// takeOperands consumes numkeys and the keys.
func takeOperands(p *command.Parser, operator setOperator) *algebra {
	a := &algebra{operator: operator, sorted: true}
	switch n := p.Int(); {
	case n < 1:
		p.Fail("ERR at least 1 input key is needed for '" + p.Row.Name + "' command")
	case n > int64(len(p.Args)):
		p.Fail(command.ErrSyntax)
	default:
		a.keys = p.SomeLookups(n)
	}
	return a
}

func parseSortedAlgebra(operator setOperator, store bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		var to []byte
		if store {
			to = p.Name()
		}
		a, l := takeOperands(p, operator), layout{typ: op.TypeSortedSet}
		for p.More() {
			switch {
			case operator != difference && len(p.Args) > len(a.keys) && p.Is("WEIGHTS"):
				a.weights = make([]float64, len(a.keys))
				for i := range a.weights {
					a.weights[i] = score(p, "ERR weight value is not a float")
				}
			case operator != difference && p.Is("AGGREGATE"):
				a.aggregate = takeAggregate(p)
			case !store && p.Is("WITHSCORES"):
				l.values = true
			default:
				p.Fail(command.ErrSyntax)
			}
		}
		if store {
			return storeRequest(p, to, op.TypeSortedSet, a.compute)
		}
		return computeRequest(a.compute, func(w *resp.Writer, members []op.Scored) {
			l.header(w, len(members))
			for _, m := range members {
				if l.values && w.Proto() == resp.RESP3 {
					w.Array(2)
				}
				if w.Bulk(m.Member); l.values {
					w.Score(m.Score)
				}
			}
		})
	}
}

// takeAggregate consumes SUM, MIN or MAX. Unlike the built-in min and max, these ignore a second
// argument that is NaN.
func takeAggregate(p *command.Parser) func(a, b float64) float64 {
	if p.Is("SUM") {
		return nil
	}
	lowest := p.Either("MIN", "MAX")
	return func(a, b float64) float64 {
		if lowest && b < a || !lowest && b > a {
			return b
		}
		return a
	}
}
