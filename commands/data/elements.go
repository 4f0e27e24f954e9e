package data

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"kahuna/commands/command"
	"kahuna/internal/base/glob"
	"kahuna/internal/op"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
)

// This file holds what the commands of hashes, lists, sets and sorted sets share.

const (
	logarithmic  = "O(log N) for each element added, removed or returned, where N is the size of the collection"
	wholeKey     = "O(N) where N is the size of the collection"
	wholeKeys    = "O(N log N) where N is the total size of the collections"
	errNoNumKeys = "ERR numkeys should be greater than 0"
)

// collectionRows completes the rows of one type.
func collectionRows(group, category string, rows []command.Row) []command.Row {
	for i := range rows {
		rows[i].Complexity = cmp.Or(rows[i].Complexity, logarithmic)
		if rows[i].Has("blocking") {
			rows[i].Categories = category + " blocking"
		}
	}
	return command.Grouped(group, category, rows)
}

// withElements returns a ReplyFunc that passes the strings in the result's Value to write.
func withElements(write func(w *resp.Writer, res *op.Result, all [][]byte)) command.ReplyFunc {
	return func(w *resp.Writer, a command.ReplyInput) {
		command.OrError(w, func() error {
			all, err := elementsOf(&a.First().Result)
			if err == nil {
				write(w, &a.First().Result, all)
			}
			return err
		})
	}
}

func elementsOf(res *op.Result) ([][]byte, error) {
	all, err := collection.FlatStrings(res.Value)
	return all, command.CorruptValue(err)
}

var (
	replyElements = withElements(func(w *resp.Writer, _ *op.Result, all [][]byte) { command.WriteItems(w, all) })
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

func replyLength(w *resp.Writer, a command.ReplyInput) { w.Int(a.First().Collection().Len) }

func parseLength(typ op.Type) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		return command.One(&op.Length{Key: p.Lookup(), Type: typ}, replyLength)
	}
}

// layout says how the elements of a type appear in a result and in a reply.
type layout struct {
	typ    op.Type
	values bool // the reply includes the values or scores
}

// stride returns the number of strings for each element in a result.
func (l layout) stride() int {
	if l.typ == op.TypeSet {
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
	case l.typ == op.TypeSortedSet:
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
func parseSample(typ op.Type, option string) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		o, l := &op.Sample{Key: p.Lookup(), Type: typ, Count: 1, Seed: p.Rand()}, layout{typ: typ}
		o.NoValues = typ == op.TypeHash && len(p.Args) < 2
		if !p.More() {
			return command.One(o, replyElement)
		}
		if option == "" && len(p.Args) > 1 {
			p.Fail(command.ErrSyntax)
		}
		count := p.SignedCount()
		l.values = option != "" && p.Is(option)
		p.End()
		o.Count, o.Repeat = max(count, -count), count < 0
		if l.values && o.Count > math.MaxInt64/2 {
			p.Fail(command.ErrOutOfRange)
		}
		random := p.Rand
		return command.One(o, func(w *resp.Writer, a command.ReplyInput) {
			command.OrError(w, func() error {
				all, err := elementsOf(&a.First().Result)
				if err == nil && o.Repeat && len(all) > 0 && o.Count >= a.First().Collection().Len {
					return l.writeRepeated(w, all, o.Count, random, a.Limiter)
				}
				l.write(w, nil, all)
				return err
			})
		})
	}
}

// writeRepeated writes count random elements of all, which can make a reply of any size.
func (l layout) writeRepeated(w *resp.Writer, all [][]byte, count int64, random func() uint64, limiter command.ReplyLimiter) error {
	least := l.shortest(all) // A lower bound refuses most oversized replies at no cost.
	if err := limiter.Grow(int(min(count, int64(math.MaxInt/4/least))) * least); err != nil {
		return err
	}
	from, n := w.Len(), uint64(len(all)/l.stride())
	l.header(w, int(count))
	for range count {
		l.element(w, all[int(random()%n)*l.stride():])
		if err := limiter.Grow(w.Len() - from); err != nil {
			return err
		}
	}
	return nil
}

// shortest returns a lower bound of the size of any element in a reply.
func (l layout) shortest(all [][]byte) int {
	least := math.MaxInt
	for e := range slices.Chunk(all, l.stride()) {
		size := len("$0\r\n\r\n") + len(e[0])
		if l.values && l.typ == op.TypeHash {
			size += len(e[1])
		}
		least = min(least, size)
	}
	return least
}

// elementScan is a parsed HSCAN, SSCAN or ZSCAN. A cursor stands for the member at which the scan
// resumes. If no node knows the cursor any more, the scan starts again.
type elementScan struct {
	layout
	cursors *cursor.Table
	version op.ClusterVersion
	at      cursor.Position // where the page begins
	match   []byte          // glob pattern; nil matches all members
}

func parseElementScan(typ op.Type) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		o := &op.ScanElements{Key: p.Lookup(), Type: typ, Count: 10}
		s := elementScan{layout: layout{typ, typ != op.TypeSet}, cursors: p.Cursors, version: p.Backend.ClusterVersion()}
		from := toCursor(p, bytes.TrimPrefix(p.Next(), []byte("-"))) // Redis parses it with strtoul
		for p.More() {
			switch {
			case p.Is("MATCH"):
				s.match = p.Pattern()
			case p.Is("COUNT"):
				o.Count = int64(takeScanCount(p))
			case typ == op.TypeHash && p.Is("NOVALUES"):
				s.values, o.NoValues = false, true
			default:
				p.Fail(command.ErrSyntax)
			}
		}
		if from == 0 {
			return command.One(o, withElements(s.write))
		}
		return command.Request{Run: func(ctx context.Context, c *command.Call) error {
			s, resumed := s, *o // A transaction can run the request again.
			s.at = s.cursors.Lookup(ctx, op.SpacePage, from)
			if skipNewNames(ctx, c, &s.at, nextElement(ctx, resumed)) {
				writeScan(c, 0, nil)
				return nil
			}
			resumed.From = s.at.Name
			res, err := c.One(ctx, &resumed)
			if err == nil {
				c.ReplyTo(ctx, res, withElements(s.write))
			}
			return err
		}}
	}
}

func (s elementScan) write(w *resp.Writer, res *op.Result, all [][]byte) {
	var to uint64
	for slot, issued := uint16(op.Slots-1), res.Next == nil; !issued; slot-- { // another slot avoids a collision
		next := cursor.Position{Slot: slot, Name: res.Next.Name, Pages: s.at.Pages + 1, Seen: s.at.Seen}
		to, issued = s.cursors.Issue(op.SpacePage, next, s.version)
	}
	found, pattern := all[:0], glob.New(s.match)
	for i := 0; i < len(all); i += s.stride() {
		switch {
		case s.match != nil && !pattern.Match(all[i]):
		case !s.values:
			found = append(found, all[i])
		case s.typ == op.TypeSortedSet:
			found = append(found, all[i], resp.AppendScore(nil, collection.FlatScore(all[i+1])))
		default:
			found = append(found, all[i], all[i+1])
		}
	}
	w.Array(2)
	w.BulkString(strconv.FormatUint(to, 10))
	command.WriteItems(w, found)
}
