package kvcopy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/base/glob"
	"kahuna/internal/op"
	"kahuna/sequencer"
)

// readSequences returns the sequences with the export's prefix, in order. A sequence has no history, so this is its
// present state, which has issued every number that the keys of the export can hold.
func (x *exporter) readSequences(ctx context.Context) (records []kvfile.Record, err error) {
	var names []string
	for cursor := ""; cursor != "0"; {
		next, page, err := x.conns[0].Page(ctx, scanCommand("SEQSCAN", cursor, x.Prefix)...)
		if err != nil {
			return nil, err
		}
		for _, name := range page {
			names = append(names, name.Text)
		}
		cursor = next.Text
	}
	slices.Sort(names)
	for page := range slices.Chunk(slices.Compact(names), pageKeys) {
		commands := make([][]string, len(page))
		for i, name := range page {
			commands[i] = []string{"SEQGET", name}
		}
		replies, err := x.conns[0].Read(ctx, commands...)
		if err != nil {
			return nil, err
		}
		for i, name := range page {
			if !replies[i].Nil() {
				records = append(records, kvfile.Record{Key: name, Type: kvfile.Sequence, Element: sequenceRow(&replies[i])})
			}
		}
	}
	return records, nil
}

// sequenceRow converts a reply to SEQGET.
func sequenceRow(r *client.Reply) kvfile.Element {
	var columns []string
	for _, name := range []string{"start", "step", "min", "max", "cycle", "last"} {
		switch f := r.Field(name); {
		case f == nil || f.Nil():
			columns = append(columns, "")
		case name == "cycle":
			columns = append(columns, fmt.Sprint(f.Int == 1))
		default:
			columns = append(columns, fmt.Sprint(f.Int))
		}
	}
	return kvfile.Row(kvfile.SequenceRow, columns...)
}

func parseSequence(row kvfile.Element) (s op.SeqState) {
	c := row.Columns()
	for i, n := range map[int]*int64{0: &s.Start, 1: &s.Step, 2: &s.Min, 3: &s.Max, 5: &s.Last} {
		*n, _ = strconv.ParseInt(c[i], 10, 64) // Load has checked the numbers.
	}
	s.Cycle, s.Started = c[4] == "true", c[5] != ""
	return s
}

// position returns the last value of a sequence or, if it has none, the value before its first.
func position(s op.SeqState) int64 {
	before := s.Start - s.Step
	switch overflows := (before < s.Start) != (s.Step > 0); {
	case s.Started:
		return s.Last
	case overflows:
		return s.Start
	}
	return before
}

// sameSettings reports whether two sequences agree in the settings that a command can change. A nil sequence does not exist.
func sameSettings(a, b *op.SeqState) bool {
	if a == nil || b == nil {
		return a == b
	}
	settings := a.SeqSettings
	settings.Start = b.Start
	return settings == b.SeqSettings
}

// sequenceCommands returns the commands that give a sequence the settings of want, and advance it to want unless it is
// further. have is nil if the sequence does not exist. No command can change the start of one that does.
func sequenceCommands(name string, want op.SeqState, have *op.SeqState) ([][]string, error) {
	if !sequencer.Valid(want.SeqSettings) {
		return nil, errors.New("the sequence needs a step other than 0, and a start from min to max; correct the line")
	}
	settings := func(command string, lowest, highest int64, more ...string) []string {
		return append([]string{command, name, "STEP", fmt.Sprint(want.Step), "MIN", fmt.Sprint(lowest), "MAX", fmt.Sprint(highest)}, more...)
	}
	set := [][]string{{"SEQSET", name, fmt.Sprint(position(want))}}
	if have == nil {
		create := settings("SEQCREATE", want.Min, want.Max, "START", fmt.Sprint(want.Start))
		if want.Cycle {
			create = append(create, "CYCLE")
		}
		if !want.Started {
			set = nil
		}
		return append([][]string{create}, set...), nil
	}

	ascends, at := want.Step > 0, position(*have)
	advances := at != position(want) && ascends == (at < position(want))
	exceeds := at < want.Min
	if ascends {
		exceeds = at > want.Max
	}
	if ascends != (have.Step > 0) || exceeds {
		return nil, fmt.Errorf("the sequence is at %d with the step %d, so these settings would repeat numbers; correct or remove the line", at, have.Step)
	}
	if !advances {
		set = nil
	}
	if sameSettings(have, &want) {
		return set, nil
	}
	// The bounds must include the last value after each command, so a sequence skips a first value at its bound.
	if advances {
		set[0][2] = fmt.Sprint(min(max(position(want), want.Min), want.Max))
	}
	widen := settings("SEQALTER", math.MinInt64, math.MaxInt64)
	narrow := settings("SEQALTER", want.Min, want.Max, map[bool]string{true: "CYCLE", false: "NOCYCLE"}[want.Cycle])
	return slices.Concat([][]string{widen}, set, [][]string{narrow}), nil
}

// scanCommand returns the command for a page of the names with a prefix. The cursor of the first page is empty.
func scanCommand(name, cursor, prefix string, options ...string) []string {
	if cursor == "" {
		cursor = "0"
	}
	return append([]string{name, cursor, "MATCH", glob.Quote(prefix) + "*", "COUNT", fmt.Sprint(pageKeys)}, options...)
}
