package commands

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

func sortedSetRows() []Command {
	const members = "key member [member ...]"
	return collectionRows("sorted-set", "sortedset", slices.Concat(
		keyed(1, 1, 1, "RW update",
			Command{Name: "zadd", Arity: -4, Flags: "write denyoom fast", Since: "1.2.0", parse: parseZAdd,
				Syntax:  "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
				Summary: "Add members to a sorted set or change their scores. Returns the number of new members; with CH, also of changed ones."}),
		keyed(1, 1, 1, "RW access update",
			Command{Name: "zincrby", Arity: 4, Flags: "write denyoom fast", Syntax: "key increment member", Since: "1.2.0", parse: parseZIncrBy,
				Summary: "Add to the score of a member. Returns the new score."}),
		keyed(1, 1, 1, "RW delete",
			Command{Name: "zrem", Arity: -3, Flags: "write fast", Syntax: members, Since: "1.2.0", parse: parseZRem,
				Summary: "Remove members from a sorted set. Returns the number removed."}),
		keyed(1, 1, 1, "RO",
			Command{Name: "zcard", Arity: 2, Flags: "readonly fast", Syntax: "key", Since: "1.2.0", Complexity: "O(1)",
				parse: parseLength(mvcc.TypeSortedSet), Summary: "Return the number of members of a sorted set."}),
		keyed(1, 1, 1, "RO access",
			Command{Name: "zscore", Arity: 3, Flags: "readonly fast", Syntax: "key member", Since: "1.2.0", parse: parseZScore(false),
				Summary: "Return the score of a member, or nil."},
			Command{Name: "zmscore", Arity: -3, Flags: "readonly fast", Syntax: members, Since: "6.2.0", parse: parseZScore(true),
				Summary: "Return the scores of members, with nil for missing ones."},
			Command{Name: "zrank", Arity: -3, Flags: "readonly fast", Syntax: "key member [WITHSCORE]", Since: "2.0.0", parse: parseZRank(false),
				Summary: "Return the rank of a member, counted from 0 at the lowest score, or nil."},
			Command{Name: "zrevrank", Arity: -3, Flags: "readonly fast", Syntax: "key member [WITHSCORE]", Since: "2.0.0", parse: parseZRank(true),
				Summary: "Like ZRANK, but count from the highest score."},
			Command{Name: "zrandmember", Arity: -2, Flags: "readonly", Syntax: "key [count [WITHSCORES]]", Since: "6.2.0",
				parse:   parseSample(mvcc.TypeSortedSet, "WITHSCORES"),
				Summary: "Return a random member, or count distinct members. A negative count allows repeats."},
			Command{Name: "zscan", Arity: -3, Flags: "readonly", Syntax: "key cursor [MATCH pattern] [COUNT count]", Since: "2.8.0",
				parse: parseElementScan(mvcc.TypeSortedSet), Summary: "Iterate over the members and scores of a sorted set."}),
		sortedPopRows(), sortedRangeRows(), sortedAlgebraRows()))
}

func sortedPopRows() []Command {
	const mpop = "numkeys key [key ...] <MIN | MAX> [COUNT count]"
	return slices.Concat(
		keyed(1, 1, 1, "RW access delete",
			Command{Name: "zpopmin", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "5.0.0", parse: parseZPop(false),
				Summary: "Remove and return the member with the lowest score, or count of them, with their scores."},
			Command{Name: "zpopmax", Arity: -2, Flags: "write fast", Syntax: "key [count]", Since: "5.0.0", parse: parseZPop(true),
				Summary: "Like ZPOPMIN, for the highest scores."}),
		keyed(1, -2, 1, "RW access delete",
			Command{Name: "bzpopmin", Arity: -3, Flags: "write blocking fast", Syntax: "key [key ...] timeout", Since: "5.0.0",
				parse: parseBlockingPop(mvcc.TypeSortedSet, true),
				Summary: "Pop the lowest member of the first non-empty sorted set, waiting up to timeout seconds (0: no limit). " +
					"Returns the key, the member and its score, or nil on timeout."},
			Command{Name: "bzpopmax", Arity: -3, Flags: "write blocking fast", Syntax: "key [key ...] timeout", Since: "5.0.0",
				parse: parseBlockingPop(mvcc.TypeSortedSet, false), Summary: "Like BZPOPMIN, for the highest member."}),
		[]Command{
			{Name: "zmpop", Arity: -4, Flags: "write movablekeys", NumKeysAt: 1, Access: "RW access delete", Syntax: mpop, Since: "7.0.0",
				parse:   parseMultiPop(mvcc.TypeSortedSet, false),
				Summary: "Pop up to count members from the first non-empty sorted set. Returns the key and the members with their scores."},
			{Name: "bzmpop", Arity: -5, Flags: "write blocking movablekeys", NumKeysAt: 2, Access: "RW access delete", Syntax: "timeout " + mpop,
				Since: "7.0.0", parse: parseMultiPop(mvcc.TypeSortedSet, true), Summary: "Like ZMPOP, but wait up to timeout seconds for a member."},
		})
}

func sortedAlgebraRows() []Command {
	const keys = "numkeys key [key ...]"
	const weighted = keys + " [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX>]"
	read := func(name, syntax, since, summary string, parse func(*parser) request) Command {
		return Command{Name: name, Arity: -3, Flags: "readonly movablekeys", NumKeysAt: 1, Access: "RO access", Syntax: syntax,
			Since: since, Complexity: wholeKeys, Summary: summary, parse: parse}
	}
	store := func(name, syntax, since, summary string, operator setOperator) Command {
		return Command{Name: name, Arity: -4, Flags: "write denyoom movablekeys", FirstKey: 1, LastKey: 1, Step: 1, NumKeysAt: 2,
			Access: "OW update;RO access", Syntax: "destination " + syntax, Since: since, Complexity: wholeKeys, Summary: summary,
			parse: parseSortedAlgebra(operator, true)}
	}
	return []Command{
		read("zunion", weighted+" [WITHSCORES]", "6.2.0", "Return the members of any of the sets or sorted sets, by combined score.",
			parseSortedAlgebra(union, false)),
		read("zinter", weighted+" [WITHSCORES]", "6.2.0", "Return the members that all the sets or sorted sets have, by combined score.",
			parseSortedAlgebra(intersection, false)),
		read("zdiff", keys+" [WITHSCORES]", "6.2.0", "Return the members of the first set or sorted set that no other has.",
			parseSortedAlgebra(difference, false)),
		read("zintercard", keys+" [LIMIT limit]", "7.0.0", "Return the size of the result of ZINTER, or limit if that is smaller.",
			func(p *parser) request { return interCardRequest(p, takeOperands(p, intersection)) }),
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
func (p *parser) score(text string) float64 {
	f, ok := parseScore(p.next())
	if !ok {
		p.fail(text)
	}
	return f
}

func parseZAdd(p *parser) request {
	o, countChanged := &op.SortedAdd{Key: p.name()}, false
	for options := true; options; {
		switch {
		case p.is("NX"):
			o.IfMissing = true
		case p.is("XX"):
			o.IfExists = true
		case p.is("GT"):
			o.IfGreater = true
		case p.is("LT"):
			o.IfLess = true
		case p.is("CH"):
			countChanged = true
		case p.is("INCR"):
			o.Increment = true
		default:
			options = false
		}
	}
	switch {
	case len(p.args) == 0 || len(p.args)%2 != 0:
		p.fail(errSyntax)
	case o.IfMissing && o.IfExists:
		p.fail("ERR XX and NX options at the same time are not compatible")
	case o.IfMissing && (o.IfGreater || o.IfLess), o.IfGreater && o.IfLess:
		p.fail("ERR GT, LT, and/or NX options at the same time are not compatible")
	case o.Increment && len(p.args) > 2:
		p.fail("ERR INCR option supports a single increment-element pair")
	}
	o.Members = make([]op.Scored, 0, len(p.args)/2)
	for p.more() {
		o.Members = append(o.Members, op.Scored{Score: p.score(errNotFloat), Member: p.value()})
	}
	switch {
	case o.Increment:
		return one(o, replyScore)
	case countChanged:
		return one(o, func(w *resp.Writer, a replyInput) { w.Int(a.first().Int + a.first().Step) })
	}
	return one(o, replyInt)
}

func parseZIncrBy(p *parser) request {
	o := &op.SortedAdd{Key: p.name(), Members: []op.Scored{{Score: p.score(errNotFloat), Member: p.value()}}, Increment: true}
	return one(o, replyScore)
}

// replyScore writes the score of the member in the result, or nil.
var replyScore = withElements(func(w *resp.Writer, _ *op.Result, member [][]byte) {
	if len(member) == 0 {
		w.Null()
		return
	}
	w.Score(collection.FlatScore(member[1]))
})

func parseZRem(p *parser) request {
	return one(&op.SortedRemove{Key: p.lookup(), Members: p.words()}, replyInt)
}

func parseZScore(several bool) func(p *parser) request {
	return func(p *parser) request {
		return one(&op.SortedScores{Key: p.lookup(), Members: p.words()}, func(w *resp.Writer, a replyInput) {
			if several {
				w.Array(len(a.first().Items))
			}
			for _, it := range a.first().Items {
				if it.Deleted {
					w.Null()
				} else {
					w.Score(collection.FlatScore(it.Value))
				}
			}
		})
	}
}

func parseZRank(reverse bool) func(p *parser) request {
	return func(p *parser) request {
		o := &op.SortedRank{Key: p.lookup(), Member: p.next(), Reverse: reverse}
		if len(p.args) > 1 {
			p.failArity()
		}
		withScore := p.is("WITHSCORE")
		p.end()
		return one(o, withElements(func(w *resp.Writer, res *op.Result, member [][]byte) {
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

func parseZPop(highest bool) func(p *parser) request {
	return func(p *parser) request {
		o := &op.SortedPop{Key: p.lookup(), Highest: highest, Count: 1}
		if len(p.args) > 1 {
			p.fail(errSyntax)
		}
		if !p.more() {
			return one(o, withElements(writeScoredFlat))
		}
		o.Count = p.atLeast(0, errNotPositive)
		return one(o, withElements(layout{mvcc.TypeSortedSet, true}.write))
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
func takeOperands(p *parser, operator setOperator) *algebra {
	a := &algebra{operator: operator, sorted: true}
	switch n := p.int(); {
	case n < 1:
		p.fail("ERR at least 1 input key is needed for '" + p.row.Name + "' command")
	case n > int64(len(p.args)):
		p.fail(errSyntax)
	default:
		a.keys = p.someLookups(n)
	}
	return a
}

func parseSortedAlgebra(operator setOperator, store bool) func(p *parser) request {
	return func(p *parser) request {
		var to []byte
		if store {
			to = p.name()
		}
		a, l := takeOperands(p, operator), layout{typ: mvcc.TypeSortedSet}
		for p.more() {
			switch {
			case operator != difference && len(p.args) > len(a.keys) && p.is("WEIGHTS"):
				a.weights = make([]float64, len(a.keys))
				for i := range a.weights {
					a.weights[i] = p.score("ERR weight value is not a float")
				}
			case operator != difference && p.is("AGGREGATE"):
				a.aggregate = takeAggregate(p)
			case !store && p.is("WITHSCORES"):
				l.values = true
			default:
				p.fail(errSyntax)
			}
		}
		if store {
			return storeRequest(p, to, mvcc.TypeSortedSet, a.compute)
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
func takeAggregate(p *parser) func(a, b float64) float64 {
	if p.is("SUM") {
		return nil
	}
	lowest := p.either("MIN", "MAX")
	return func(a, b float64) float64 {
		if lowest && b < a || !lowest && b > a {
			return b
		}
		return a
	}
}
