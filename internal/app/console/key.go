package console

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aymanbagabas/go-udiff"
)

const (
	// versionsShown is the number of versions on a page.
	versionsShown = 10
	// diffLinesMax limits the lines that the page shows of one difference.
	diffLinesMax = 60
	// Values of up to diffBytesUsual are compared with each update of the page, and up to diffBytesMax on request.
	diffBytesUsual = 32 << 10
	diffBytesMax   = 256 << 10
)

type keyDetail struct {
	*keyRow
	Path    []folder
	Exists  bool
	Value   value
	History section[[]version]
	Older   int64 // the parameter "before" of the next page of versions, or 0
	// OffersLarge is set if the parameter "large" may compare more versions.
	OffersLarge bool
}

// version is a revision of a key with its difference to the one before.
type version struct {
	Revision, Timestamp int64
	Time                time.Time
	Change              string
	Diff                []diffLine
	Note                string // why Diff is empty or incomplete
}

type diffLine struct {
	Kind string // added, removed, same or gap
	Text string
}

func keyPage(r *request) (any, error) {
	name := r.Param("name")
	r.Title = "Key " + name
	d := &keyDetail{keyRow: &keyRow{Name: name}, Path: folders(name[:strings.LastIndexAny(name, separators)+1])}
	// The history reaches up to now, so it is read before the transaction begins.
	if err := r.readHistory(d); err != nil {
		return d, err
	}
	described, err := r.beginAsOf()
	if err == nil && described {
		var found []*keyRow
		if found, err = r.describeKeys([]*keyRow{d.keyRow}); err == nil && len(found) == 0 {
			return d, nil
		}
	}
	if err != nil {
		return d, err
	}
	for i := range d.History.Value {
		if v := &d.History.Value[i]; d.Type == "stream" && v.Note == sameValueNote {
			v.Note = "The entries are the same as before. A consumer group or the metadata of the stream changed."
		}
	}
	if t, known := valueTypes[d.Type]; known {
		d.Exists, d.Value.Columns = true, t.columns
		return d, t.read(r, d.keyRow, &d.Value)
	}
	whole, err := r.do(r.withAsOf("KGET", name)...)
	if err == nil {
		d.Exists, d.Value.Lines = !whole.Nil(), wholeLines(whole)
	}
	return d, err
}

// readHistory returns an error only if it would affect the value too.
func (r *request) readHistory(d *keyDetail) error {
	bytesMax := diffBytesUsual
	if r.Param("large") != "" {
		bytesMax = diffBytesMax
	}
	// The last version of a reply is only compared with. Below cluster version 10, the server refuses MAXBYTES,
	// and large values need a smaller page.
	for attempt, count := range []int{versionsShown + 1, versionsShown + 1, 2} {
		args := []string{"KHISTORY", d.Name, "COUNT", strconv.Itoa(count)}
		if attempt == 0 {
			args = append(args, "MAXBYTES", strconv.Itoa(bytesMax))
		}
		if before := r.Param("before"); before != "" {
			args = append(args, "BEFORE", before)
		}
		history, err := r.do(args...)
		if d.History.Problem = problemOf(err); err == nil {
			versions := history.list()
			for i, v := range firstN(versions, count-1) {
				d.History.Value = append(d.History.Value, newVersion(v, history.at(i+1)))
			}
			d.OffersLarge = attempt == 0 && bytesMax < diffBytesMax && slices.ContainsFunc(versions, func(v reply) bool { return !hasValue(v) })
			if len(versions) == count {
				d.Older = versions[count-2].at(0).Int
			}
			return nil
		}
		if deniesName(err) || d.History.Problem.Status == unavailable.Status {
			return err
		}
	}
	return nil
}

const sameValueNote = "The value is the same as before."

// hasValue reports whether an entry of KHISTORY includes its value, which is nil for a deletion.
func hasValue(entry reply) bool { return len(entry.Parts) > 2 }

// newVersion compares two entries of KHISTORY. older is nil if there is none.
func newVersion(entry, older reply) version {
	v := version{Revision: entry.at(0).Int, Timestamp: entry.at(1).Int, Time: timeOf(entry.at(1).Int), Change: "changed"}
	switch {
	case hasValue(entry) && entry.at(2).Nil():
		v.Change = "deleted"
	case v.Revision == 1 || hasValue(older) && older.at(2).Nil():
		v.Change = "created"
	case !hasValue(older):
		v.Note = "The previous value is too large or not available, so the whole value is shown."
	}
	if !hasValue(entry) {
		v.Note = "The value is too large to compare here, or was written with NOREV."
		return v
	}
	before, after := joinLines(wholeLines(older.at(2))), joinLines(wholeLines(entry.at(2)))
	if max(len(before), len(after)) > diffBytesMax {
		v.Note = "The value is too large to compare here."
		return v
	}
	if v.Diff = diff(before, after); len(v.Diff) > diffLinesMax {
		v.Diff, v.Note = v.Diff[:diffLinesMax], formatNumber(len(v.Diff)-diffLinesMax)+" more lines are not shown."
	} else if len(v.Diff) == 0 && v.Change == "changed" {
		v.Note = sameValueNote
	}
	return v
}

func joinLines(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}

var diffKinds = map[udiff.OpKind]string{udiff.Insert: "added", udiff.Delete: "removed", udiff.Equal: "same"}

func diff(before, after string) (lines []diffLine) {
	const context = 2
	unified, _ := udiff.ToUnifiedDiff("", "", before, udiff.Lines(before, after), context) // The edits are consistent.
	for i, hunk := range unified.Hunks {
		if i > 0 {
			lines = append(lines, diffLine{Kind: "gap"})
		}
		for _, line := range hunk.Lines {
			lines = append(lines, diffLine{diffKinds[line.Kind], strings.TrimSuffix(line.Content, "\n")})
		}
	}
	return lines
}
