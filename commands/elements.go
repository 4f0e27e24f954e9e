package commands

import (
	"context"
	"math"
	"strconv"

	"kahuna/internal/base/glob"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// This file holds what the commands of hashes, lists, sets and sorted sets share.

const (
	logarithmic  = "O(log N) for each element added, removed or returned, where N is the size of the collection"
	wholeKey     = "O(N) where N is the size of the collection"
	wholeKeys    = "O(N log N) where N is the total size of the collections"
	errCountMin  = errOutOfRange + ", value must between -9223372036854775807 and 9223372036854775807"
	errNoNumKeys = "ERR numkeys should be greater than 0"
)

// collectionRows completes the rows of one type.
func collectionRows(group, category string, rows []Command) []Command {
	for i := range rows {
		if rows[i].Complexity == "" {
			rows[i].Complexity = logarithmic
		}
		if rows[i].has("blocking") {
			rows[i].Categories = category + " blocking"
		}
	}
	return grouped(group, category, rows)
}

func (c *call) replyTo(ctx context.Context, res *op.Result, reply replyFunc) {
	reply(c.w, replyInput{results: []op.Outcome{{Result: *res}}, guard: c.s.replyGuard(ctx)})
}

// readTogether runs fn on one consistent state.
func (c *call) readTogether(ctx context.Context, fn func(at *call) error) error {
	if c.inTxn {
		return fn(c)
	}
	return c.readLatest(ctx, fn)
}

// elements consumes all remaining arguments as values.
func (p *parser) elements() [][]byte {
	all := p.args
	for len(p.args) > 0 {
		p.value()
	}
	return all
}

// someLookups consumes n names. n must not exceed the number of remaining arguments.
func (p *parser) someLookups(n int64) [][]byte {
	names := p.args[:n]
	for range n {
		p.lookup()
	}
	return names
}

// atLeast consumes an integer, and fails with text if it is malformed or below least.
func (p *parser) atLeast(least int64, text string) int64 {
	n, ok := parseInt(p.next())
	if !ok || n < least {
		p.fail(text)
	}
	return n
}

// signedCount consumes an integer that can be negated.
func (p *parser) signedCount() int64 {
	n := p.int()
	if n == math.MinInt64 {
		p.fail(errCountMin)
	}
	return n
}

// withElements returns a replyFunc that passes the strings in the result's Value to write.
func withElements(write func(w *resp.Writer, res *op.Result, all [][]byte)) replyFunc {
	return func(w *resp.Writer, a replyInput) {
		orError(w, func() error {
			all, err := elementsOf(&a.first().Result)
			if err == nil {
				write(w, &a.first().Result, all)
			}
			return err
		})
	}
}

func elementsOf(res *op.Result) ([][]byte, error) {
	all, err := collection.FlatStrings(res.Value)
	return all, corruptValue(err)
}

var (
	replyElements = withElements(func(w *resp.Writer, _ *op.Result, all [][]byte) { writeItems(w, all) })
	replyMembers  = withElements(func(w *resp.Writer, _ *op.Result, all [][]byte) { writeMembers(w, all) })
	// replyElement writes the first element, or nil.
	replyElement = withElements(func(w *resp.Writer, _ *op.Result, all [][]byte) {
		if len(all) == 0 {
			w.Null()
			return
		}
		w.Bulk(all[0])
	})
)

func writeMembers(w *resp.Writer, members [][]byte) {
	w.Set(len(members))
	for _, member := range members {
		w.Bulk(member)
	}
}

func replyLength(w *resp.Writer, a replyInput) { w.Int(a.first().Last) }

func parseLength(typ mvcc.Type) func(p *parser) request {
	return func(p *parser) request {
		return one(&op.Length{Key: p.lookup(), Type: byte(typ)}, replyLength)
	}
}

// layout says how the elements of a type appear in a result and in a reply.
type layout struct {
	typ    mvcc.Type
	values bool // the reply includes the values or scores
}

// stride returns the number of strings for each element in a result.
func (l layout) stride() int {
	if l.typ == mvcc.TypeSet {
		return 1
	}
	return 2
}

// header and element follow Redis: with values, RESP3 uses one array for each element.
func (l layout) header(w *resp.Writer, n int) {
	if l.values && w.Proto() != resp.RESP3 {
		n *= 2
	}
	w.Array(n)
}

func (l layout) element(w *resp.Writer, e [][]byte) {
	if l.values && w.Proto() == resp.RESP3 {
		w.Array(2)
	}
	w.Bulk(e[0])
	switch {
	case !l.values:
	case l.typ == mvcc.TypeSortedSet:
		w.Score(collection.FlatScore(e[1]))
	default:
		w.Bulk(e[1])
	}
}

func (l layout) write(w *resp.Writer, _ *op.Result, all [][]byte) {
	l.header(w, len(all)/l.stride())
	for i := 0; i < len(all); i += l.stride() {
		l.element(w, all[i:])
	}
}

// parseSample returns the parser of HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. option adds the values.
func parseSample(typ mvcc.Type, option string) func(p *parser) request {
	return func(p *parser) request {
		o, l := &op.Sample{Key: p.lookup(), Type: byte(typ), Count: 1, Seed: p.h.rand()}, layout{typ: typ}
		if !p.more() {
			return one(o, replyElement)
		}
		if option == "" && len(p.args) > 1 {
			p.fail(errSyntax)
		}
		count := p.signedCount()
		l.values = option != "" && p.is(option)
		p.end()
		if o.Count, o.Repeat = max(count, -count), count < 0; l.values && o.Count > math.MaxInt64/2 {
			p.fail(errOutOfRange)
		}
		random := p.h.rand
		return one(o, func(w *resp.Writer, a replyInput) {
			orError(w, func() error {
				all, err := elementsOf(&a.first().Result)
				if err == nil && o.Repeat && len(all) > 0 && o.Count >= a.first().Last {
					return l.writeRepeated(w, all, o.Count, random, a.guard)
				}
				l.write(w, nil, all)
				return err
			})
		})
	}
}

// writeRepeated writes count random elements of all, which can make a reply of any size.
func (l layout) writeRepeated(w *resp.Writer, all [][]byte, count int64, random func() uint64, guard replyGuard) error {
	const least = len("$0\r\n\r\n") // a lower bound refuses most oversized replies at no cost
	if err := guard.grow(int(min(count, int64(math.MaxInt/4/least))) * least); err != nil {
		return err
	}
	from, n := w.Len(), uint64(len(all)/l.stride())
	l.header(w, int(count))
	for range count {
		l.element(w, all[int(random()%n)*l.stride():])
		if err := guard.grow(w.Len() - from); err != nil {
			return err
		}
	}
	return nil
}

// elementScan is a parsed HSCAN, SSCAN or ZSCAN. A cursor stands for the member at which the scan
// resumes. If no node knows the cursor any more, the scan starts again.
type elementScan struct {
	layout
	h     *Handler
	match []byte // glob pattern; nil matches all members
}

func parseElementScan(typ mvcc.Type) func(p *parser) request {
	return func(p *parser) request {
		o := &op.ScanElements{Key: p.lookup(), Type: byte(typ), Count: 10}
		s := elementScan{layout: layout{typ, typ != mvcc.TypeSet}, h: p.h}
		from := takeElementCursor(p)
		for p.more() {
			switch {
			case p.is("MATCH"):
				s.match = p.pattern()
			case p.is("COUNT"):
				o.Count = int64(takeScanCount(p))
			case typ == mvcc.TypeHash && p.is("NOVALUES"):
				s.values = false
			default:
				p.fail(errSyntax)
			}
		}
		if from == 0 {
			return one(o, withElements(s.write))
		}
		return request{run: func(ctx context.Context, c *call) error {
			at, _ := s.h.cursors.Lookup(ctx, op.SpacePage, from)
			resumed := *o
			resumed.From = at.Name
			res, err := c.one(ctx, &resumed)
			if err == nil {
				c.replyTo(ctx, res, withElements(s.write))
			}
			return err
		}}
	}
}

func takeElementCursor(p *parser) uint64 {
	arg := p.next()
	if len(arg) > 0 && arg[0] == '-' { // Redis parses it with strtoul
		arg = arg[1:]
	}
	cursor, ok := parseCursor(arg)
	if !ok {
		p.fail(errCursor)
	}
	return cursor
}

func (s elementScan) write(w *resp.Writer, res *op.Result, all [][]byte) {
	var cursor uint64
	for slot, issued := uint16(1), res.Next == nil; !issued; slot++ { // another slot avoids a collision
		cursor, issued = s.h.cursors.Issue(op.SpacePage, &op.Position{Slot: slot, Name: res.Next.Name})
	}
	found, pattern := all[:0], glob.New(s.match)
	for i := 0; i < len(all); i += s.stride() {
		switch {
		case s.match != nil && !pattern.Match(all[i]):
		case !s.values:
			found = append(found, all[i])
		case s.typ == mvcc.TypeSortedSet:
			found = append(found, all[i], resp.AppendScore(nil, collection.FlatScore(all[i+1])))
		default:
			found = append(found, all[i], all[i+1])
		}
	}
	w.Array(2)
	w.BulkString(strconv.FormatUint(cursor, 10))
	writeItems(w, found)
}

// collectionText returns the reply for a status that a collection operation words differently, or "".
func collectionText(s op.Status, o op.Op) string {
	switch kind := o.Kind(); {
	case kind == op.KindListSet && s == op.NotFound:
		return errNoSuchKey
	case kind == op.KindListSet && s == op.OutOfBounds:
		return "ERR index out of range"
	case kind == op.KindSortedAdd && s == op.NotFinite:
		return "ERR resulting score is not a number (NaN)"
	}
	return ""
}
