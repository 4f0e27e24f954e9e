package kvcopy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aymanbagabas/go-udiff"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/base/linediff"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

// side is a value as a diff shows it. Its kind is empty if the key does not exist.
type side struct {
	kind     kvfile.Type
	expireAt int64
	lines    []string
}

// add adds the lines of a string, or one line for an element.
func (s *side) add(e kvfile.Element) error {
	line := e.Value
	switch s.kind {
	case kvfile.Hash:
		line = fmt.Sprintf("%q: %q", e.Name, e.Value)
	case kvfile.List:
		line = fmt.Sprintf("%q", e.Value)
	case kvfile.Set:
		line = fmt.Sprintf("%q", e.Name)
	case kvfile.SortedSet:
		score, _ := kvfile.NormalScore(e.Value)
		line = fmt.Sprintf("%q: %s", e.Name, score)
	case kvfile.Stream:
		line = fmt.Sprintf("%s %q", e.Name, e.Columns())
	}
	s.lines = append(s.lines, line+"\n")
	return nil
}

func (s *side) label(key string) string {
	if s.kind == "" {
		return "/dev/null"
	}
	label := text.Escape(key) + "\t" + string(s.kind)
	if s.expireAt != 0 {
		label += ", expires " + time.UnixMilli(s.expireAt).UTC().Format(time.RFC3339Nano)
	}
	return label
}

func (s *side) text() string {
	if s.kind != kvfile.List && s.kind != kvfile.Stream {
		slices.Sort(s.lines)
	}
	return strings.Join(s.lines, "")
}

// unified returns a unified diff. It has its two labels even if only the type or the expiry time differs. It escapes
// control characters after the comparison, so two lines that then look alike still appear as a change.
func unified(key string, before, after side) string {
	var b strings.Builder
	fmt.Fprintf(&b, "--- %s\n+++ %s", before.label(key), after.label(key))
	old := before.text()
	hunks, _ := udiff.ToUnified("", "", old, linediff.Edits(old, after.text()), udiff.DefaultContextLines) // The edits are consistent.
	for i, line := range slices.Collect(strings.Lines(hunks)) {
		if i >= 2 { // The library's labels come first.
			b.WriteString("\n" + text.Escape(strings.TrimSuffix(line, "\n")))
		}
	}
	return b.String()
}

// diffKey returns what the outcome of e changes. existing is nil if the key does not exist.
func (im *importer) diffKey(ctx context.Context, e *entry, existing *stored) (string, error) {
	var before, after side
	if existing != nil {
		before = side{kind: existing.kind, expireAt: existing.expireAt}
		if err := existing.eachElement(ctx, im.reader, before.add); err != nil {
			return "", err
		}
	}
	in := e.elements(im.file)
	if e.outcome != Deleted {
		after = side{kind: e.Type, expireAt: e.ExpireAt}
		for element, more := in.next(); more; element, more = in.next() {
			after.add(element)
		}
	}
	return unified(e.Key, before, after), in.err
}

// diffSequence returns what an import changes in a sequence, which is nil if it does not exist.
func diffSequence(name string, want op.SeqState, have *op.SeqState) string {
	show := func(s op.SeqState, last int64) side {
		return side{kind: kvfile.Sequence, lines: []string{fmt.Sprintf("step %d\nmin %d\nmax %d\ncycle %t\nlast %d\n", s.Step, s.Min, s.Max, s.Cycle, last)}}
	}
	before, last := side{}, position(want)
	if have != nil {
		before = show(*have, position(*have))
		if (last < position(*have)) == (want.Step > 0) {
			last = position(*have)
		}
	}
	return unified(name, before, show(want, last))
}
