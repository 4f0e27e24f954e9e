package data

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

const errStreamID = "ERR Invalid stream ID specified as stream command argument"

// defaultTrimLimit is the LIMIT of an approximate trim that has none.
const defaultTrimLimit = 10_000

func streamRows() []command.Row {
	const trim = "<MAXLEN | MINID> [= | ~] threshold [LIMIT count]"
	rows := slices.Concat(
		command.Keyed(1, 1, 1, "RW update",
			command.Row{Name: "xadd", Arity: -5, Flags: "write denyoom fast", Parse: parseXAdd,
				Syntax: "key [NOMKSTREAM] [" + trim + "] <* | id> field value [field value ...]", Summary: "Append an entry to a stream. Returns its ID."},
			command.Row{Name: "xsetid", Arity: -3, Flags: "write denyoom fast", Parse: parseXSetID, Summary: "Set the last ID of a stream.",
				Syntax: "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]"}),
		command.Keyed(1, 1, 1, "RW delete",
			command.Row{Name: "xtrim", Arity: -4, Flags: "write", Syntax: "key " + trim, Parse: parseXTrim,
				Summary: "Remove the oldest entries of a stream. With ~, up to 99 more may stay. Returns how many were removed."},
			command.Row{Name: "xdel", Arity: -3, Flags: "write fast", Syntax: "key id [id ...]", Parse: parseXDel,
				Summary: "Remove entries from a stream. Returns how many existed."}),
		command.Keyed(1, 1, 1, "RO",
			command.Row{Name: "xlen", Arity: 2, Flags: "readonly fast", Syntax: "key", Complexity: "O(1)", Parse: parseXLen,
				Summary: "Return the number of entries in a stream."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "xrange", Arity: -4, Flags: "readonly", Syntax: "key first-id last-id [COUNT count]", Parse: parseXRange(false),
				Summary: "Return the entries of a stream between two IDs."},
			command.Row{Name: "xrevrange", Arity: -4, Flags: "readonly", Syntax: "key last-id first-id [COUNT count]", Parse: parseXRange(true),
				Summary: "Like XRANGE, newest first."}),
		streamReadRows(), streamGroupRows(), streamInfoRows())
	complete := func(row *command.Row) { row.Since = cmp.Or(row.Since, "5.0.0") }
	for i := range rows {
		complete(&rows[i])
		for k := range rows[i].Sub {
			complete(&rows[i].Sub[k])
		}
	}
	return collectionRows("stream", "stream", rows)
}

// parseIDPart parses one number of an ID. Like Redis, it accepts leading zeros, spaces and a plus sign.
func parseIDPart(b []byte) (uint64, bool) {
	n, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimLeft(string(b), " \t\n\v\f\r"), "+"), 10, 64)
	return n, err == nil
}

// idBytesMax is the length of the longest ID that Redis parses.
const idBytesMax = 127

// parseID parses an ID. seq replaces a missing second part.
func parseID(b []byte, seq uint64) (id op.StreamID, ok bool) {
	first, second, both := bytes.Cut(b, []byte("-"))
	milli, ok := parseIDPart(first)
	if both && ok {
		seq, ok = parseIDPart(second)
	}
	return op.StreamID{Milli: milli, Seq: seq}, ok && len(b) <= idBytesMax
}

func toID(p *command.Parser, b []byte, seq uint64) op.StreamID {
	id, ok := parseID(b, seq)
	if !ok {
		p.Fail(errStreamID)
	}
	return id
}

func takeID(p *command.Parser) op.StreamID { return toID(p, p.Next(), 0) }

func takeIDs(p *command.Parser) (ids []op.StreamID) {
	for p.More() {
		ids = append(ids, takeID(p))
	}
	return ids
}

// toIDOrEnd is toID that also accepts - and + for the lowest and the highest ID.
func toIDOrEnd(p *command.Parser, b []byte, seq uint64) op.StreamID {
	switch string(b) {
	case "-":
		return op.StreamID{}
	case "+":
		return op.MaxStreamID
	}
	return toID(p, b, seq)
}

// toFirstID returns the first ID of an interval. A leading ( excludes the given one.
func toFirstID(p *command.Parser, b []byte) op.StreamID {
	rest, exclusive := bytes.CutPrefix(b, []byte("("))
	if !exclusive {
		return toIDOrEnd(p, b, 0)
	}
	id := toID(p, rest, 0)
	if id == op.MaxStreamID {
		p.Fail("ERR invalid start ID for the interval")
	}
	return id.Next()
}

// toLastID is toFirstID for the other end.
func toLastID(p *command.Parser, b []byte) op.StreamID {
	rest, exclusive := bytes.CutPrefix(b, []byte("("))
	if !exclusive {
		return toIDOrEnd(p, b, math.MaxUint64)
	}
	id := toID(p, rest, math.MaxUint64)
	if id.IsZero() {
		p.Fail("ERR invalid end ID for the interval")
	}
	return id.Prev()
}

// isOption consumes a word if an argument follows it.
func isOption(p *command.Parser, word string) bool { return len(p.Args) > 1 && p.Is(word) }

// trimOptions collects the options of XADD and XTRIM.
type trimOptions struct {
	op.Trim
	hasLimit bool
}

// take consumes one option and reports whether there was one.
func (t *trimOptions) take(p *command.Parser) bool {
	switch {
	case isOption(p, "MAXLEN"):
		t.begin(p, op.TrimByLength)
		t.MaxLen = p.Between(0, math.MaxInt64, "ERR The MAXLEN argument must be >= 0.")
	case isOption(p, "MINID"):
		t.begin(p, op.TrimByID)
		t.MinID = takeID(p)
	case isOption(p, "LIMIT"):
		t.Limit = p.Between(0, math.MaxInt64, "ERR The LIMIT argument must be >= 0.")
		t.hasLimit = true
	default:
		return false
	}
	return true
}

func (t *trimOptions) begin(p *command.Parser, by op.TrimBy) {
	if t.By != op.TrimNothing {
		p.Fail("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	}
	t.By, t.Approximate = by, isOption(p, "~")
	if !t.Approximate {
		isOption(p, "=")
	}
}

// resolve checks the combination of options. required is set for XTRIM.
func (t *trimOptions) resolve(p *command.Parser, required bool) op.Trim {
	switch {
	case t.By == op.TrimNothing && t.Limit != 0:
		p.Fail("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	case t.By == op.TrimNothing && required:
		p.Fail("ERR syntax error, XTRIM must be called with a trimming strategy")
	case t.hasLimit && !t.Approximate:
		p.Fail("ERR syntax error, LIMIT cannot be used without the special ~ option")
	case t.hasLimit:
		t.Limit = cmp.Or(t.Limit, op.NoLimit)
	case t.Approximate:
		t.Limit = defaultTrimLimit
	}
	return t.Trim
}

func parseXAdd(p *command.Parser) command.Request {
	o := &op.StreamAdd{Key: p.Name()}
	var trim trimOptions
	for p.More() {
		if p.Is("NOMKSTREAM") {
			o.IfExists = true
		} else if !trim.take(p) {
			takeNewID(p, o)
			break
		}
	}
	o.Trim = trim.resolve(p, false)
	if len(p.Args) == 0 || len(p.Args)%2 != 0 {
		p.FailArity()
	}
	if o.Mode == op.ExplicitID && o.ID.IsZero() {
		p.Fail("ERR The ID specified in XADD must be greater than 0-0")
	}
	o.Fields = p.Elements()
	checkEntrySize(p, o.Fields)
	return command.One(o, withStream(func(w *resp.Writer, res *op.Result, view *op.StreamResult) error {
		if res.Done {
			writeID(w, view.ID)
		} else {
			w.Null()
		}
		return nil
	}))
}

// checkEntrySize applies the size limit of a value to an entry, which is stored as one.
func checkEntrySize(p *command.Parser, fields [][]byte) {
	size := 0
	for _, f := range fields {
		size += len(f) + 1
	}
	if size > p.Limits.ValueBytes+entrySlackBytes {
		p.Fail("ERR " + command.TooLarge("stream entry", p.Limits.ValueBytes))
	}
}

// entrySlackBytes lets an entry hold a value of the maximum size together with a few short fields.
const entrySlackBytes = 256

func takeNewID(p *command.Parser, o *op.StreamAdd) {
	arg := p.Next()
	milli, anySeq := bytes.CutSuffix(arg, []byte("-*"))
	switch {
	case string(arg) == "*":
		o.Mode = op.GenerateID
	case anySeq && !bytes.Contains(milli, []byte("-")):
		o.Mode, o.ID = op.GenerateSeq, toID(p, milli, 0)
	default:
		o.Mode, o.ID = op.ExplicitID, toID(p, arg, 0)
	}
}

func parseXTrim(p *command.Parser) command.Request {
	key := p.Lookup()
	var trim trimOptions
	for p.More() {
		if !trim.take(p) {
			p.Fail(command.ErrSyntax)
		}
	}
	return command.One(&op.StreamTrim{Key: key, Trim: trim.resolve(p, true)}, command.ReplyInt)
}

func parseXDel(p *command.Parser) command.Request {
	return command.One(&op.StreamDelete{Key: p.Lookup(), IDs: takeIDs(p)}, command.ReplyInt)
}

func parseXSetID(p *command.Parser) command.Request {
	o := &op.StreamSetID{Key: p.Lookup(), ID: takeID(p), EntriesAdded: -1}
	for p.More() {
		switch {
		case isOption(p, "ENTRIESADDED"):
			o.EntriesAdded = p.Between(0, math.MaxInt64, "ERR entries_added must be positive")
		case isOption(p, "MAXDELETEDID"):
			o.MaxDeleted = takeID(p)
			if o.ID.Less(o.MaxDeleted) {
				p.Fail("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
			}
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return onExisting(p, o, command.ReplyOK)
}

func parseXLen(p *command.Parser) command.Request {
	return command.One(&op.StreamRange{Key: p.Lookup()}, replyLength)
}

func parseXRange(reverse bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		key, first, last := p.Lookup(), p.Next(), p.Next()
		if reverse {
			first, last = last, first
		}
		o := &op.StreamRange{Key: key, First: toFirstID(p, first), Last: toLastID(p, last), Count: op.NoLimit, Reverse: reverse}
		for p.More() {
			if !isOption(p, "COUNT") {
				p.Fail(command.ErrSyntax)
			}
			o.Count = max(p.Int(), 0)
		}
		return command.One(o, withStream(func(w *resp.Writer, res *op.Result, view *op.StreamResult) error {
			if res.Found && o.Count == 0 {
				w.NullArray()
				return nil
			}
			return writeEntries(w, view.Entries)
		}))
	}
}

// onExisting returns the request for an operation that fails without its key, as it does for the
// empty name.
func onExisting(p *command.Parser, o op.Op, reply command.ReplyFunc) command.Request {
	if len(o.Target().Key) == 0 {
		p.Fail(p.Limits.StatusError(op.NotFound, o).Error())
	}
	return command.One(o, reply)
}

// withStream returns a ReplyFunc that passes the view of the result to write.
func withStream(write func(w *resp.Writer, res *op.Result, view *op.StreamResult) error) command.ReplyFunc {
	return func(w *resp.Writer, a command.ReplyInput) {
		command.OrError(w, func() error {
			view, err := a.First().Stream()
			if err != nil {
				return command.CorruptValue(err)
			}
			return write(w, &a.First().Result, &view)
		})
	}
}

func writeID(w *resp.Writer, id op.StreamID) { w.BulkString(id.String()) }

func writeEntries(w *resp.Writer, entries []op.StreamEntry) error {
	w.Array(len(entries))
	for _, e := range entries {
		if err := command.WriteStreamEntry(w, e); err != nil {
			return err
		}
	}
	return nil
}
