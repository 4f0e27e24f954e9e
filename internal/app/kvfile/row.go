package kvfile

import (
	"encoding/binary"
	"slices"
	"strconv"

	"kahuna/internal/op"
)

// The kinds of rows. A row is an element with several columns: a sequence, or a part of a stream.
const (
	SequenceRow = "sequence"
	StateRow    = "state"
	GroupRow    = "group"
	ConsumerRow = "consumer"
	PendingRow  = "pending"
	// EntryRow is one field of an entry. The rows of an entry follow each other.
	EntryRow = "entry"
)

// streamParts has the kinds of a stream's rows in their order.
var streamParts = []string{StateRow, GroupRow, ConsumerRow, PendingRow, EntryRow}

// form is what a column may hold.
type form int

const (
	anyBytes form = iota
	streamID
	integer
	optionalInteger // The column is empty if the member is missing.
	boolean
)

type column struct {
	member string
	form   form
}

var columns = map[string][]column{
	SequenceRow: {{"start", integer}, {"step", integer}, {"min", integer}, {"max", integer}, {"cycle", boolean}, {"last", optionalInteger}},
	StateRow:    {{"last-id", streamID}, {"entries-added", integer}, {"max-deleted-id", streamID}},
	GroupRow:    {{"group", anyBytes}, {"last-delivered-id", streamID}, {"entries-read", optionalInteger}},
	ConsumerRow: {{"group", anyBytes}, {"consumer", anyBytes}},
	PendingRow:  {{"group", anyBytes}, {"consumer", anyBytes}, {"id", streamID}, {"delivered-ms", integer}, {"deliveries", integer}},
	EntryRow:    {{"id", streamID}, {"field", anyBytes}, {"value", anyBytes}},
}

// Row returns an element whose Name is the kind, and whose Value encodes the columns.
func Row(kind string, values ...string) Element {
	var packed []byte
	for _, v := range values {
		packed = append(binary.BigEndian.AppendUint32(packed, uint32(len(v))), v...)
	}
	return Element{Name: kind, Value: string(packed)}
}

// Columns returns the columns of a Row.
func (e Element) Columns() (values []string) {
	for rest := e.Value; rest != ""; {
		end := 4 + binary.BigEndian.Uint32([]byte(rest[:4]))
		values, rest = append(values, rest[4:end]), rest[end:]
	}
	return values
}

// IsRow reports whether the elements of a type are rows.
func (t Type) IsRow() bool { return t == Stream || t == Sequence }

// takeRow takes the members of a row.
func takeRow(o *object, t Type) Element {
	kind := SequenceRow
	if t == Stream {
		kind = o.takeString("part")
		if !slices.Contains(streamParts, kind) {
			o.failf(`"part" must be one of %v, but is %.50q`, streamParts, kind)
		}
	}
	var values []string
	for _, c := range columns[kind] {
		values = append(values, c.take(o))
	}
	return Row(kind, values...)
}

// take returns the column in the spelling of the server. A number or boolean may lack its quotes.
func (c column) take(o *object) string {
	switch {
	case c.form == anyBytes:
		return takeBytes(o, c.member)
	case c.form == optionalInteger && !o.has(c.member):
		return ""
	}
	m, _ := o.take(c.member)
	want, normal := "an integer", ""
	switch c.form {
	case streamID:
		id, _ := op.ParseStreamID(m.text)
		want, normal = "an ID such as 5-0", id.String()
	case boolean:
		want, normal = "true or false", strconv.FormatBool(m.text == "true")
	default:
		n, _ := strconv.ParseInt(m.text, 10, 64)
		normal = strconv.FormatInt(n, 10)
	}
	if m.text != normal {
		o.failf("%q must be %s, but is %.50q", c.member, want, m.text)
	}
	return normal
}

// checkStreamOrder returns an error unless a stream's record may follow the previous record.
func checkStreamOrder(r, previous Record) error {
	begins := !r.Continues(previous)
	ascends := begins || slices.Index(streamParts, r.Name) >= slices.Index(streamParts, previous.Name)
	if begins != (r.Name == StateRow) || !ascends {
		return r.Errorf("the part %q is out of place; a stream has one state, and its parts have the order %v", r.Name, streamParts)
	}
	return nil
}
