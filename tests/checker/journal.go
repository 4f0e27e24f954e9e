package checker

import (
	"slices"
	"time"
)

// JournalHistory is what clients observed of a FIFO queue whose producers number their entries in several ways
// within the transaction that appends them.
type JournalHistory struct {
	// Appends and Moves have the acknowledged calls of each pipeline, in the order sent. A move takes the
	// oldest entry.
	Appends, Moves [][]JournalCall
	Entries        []string // all entries at the end, oldest first, including those that were moved
	Counts         []int64  // the last number of each numbering, read together with Entries
}

// JournalCall is an acknowledged append or move.
type JournalCall struct {
	Call, Return time.Duration
	Entry        string
	Numbers      []int64 // that an append received
}

// Journal checks that every number is the position of its entry, and that appends and moves took effect in real-time
// order and in the order of their pipelines. Queue checks which entries exist.
func Journal(h JournalHistory) (found []string) {
	report := func(format string, args ...any) { found = append(found, violation("journal", nil, format, args...)) }
	position := map[string]int64{}
	for i, entry := range h.Entries {
		position[entry] = int64(i + 1)
	}
	differs := func(numbers []int64, want int64) bool {
		return slices.ContainsFunc(numbers, func(n int64) bool { return n != want })
	}
	if differs(h.Counts, int64(len(h.Entries))) {
		report("there are %d entries, but the counts are %v", len(h.Entries), h.Counts)
	}
	for name, pipelines := range map[string][][]JournalCall{"appends": h.Appends, "moves": h.Moves} {
		var ranges []Range
		for _, calls := range pipelines {
			for i, c := range calls {
				at := position[c.Entry]
				switch {
				case at == 0:
					report("%s: entry %q is missing", name, c.Entry)
					continue
				case differs(c.Numbers, at):
					report("entry %q is at position %d, but received the numbers %v", c.Entry, at, c.Numbers)
				case i > 0 && at < position[calls[i-1].Entry]:
					report("%s: entry %q precedes %q, whose call was sent first", name, c.Entry, calls[i-1].Entry)
				}
				ranges = append(ranges, Range{Call: c.Call, Return: c.Return, First: at, N: 1})
			}
		}
		found = append(found, Monotonic("journal: "+name, ranges)...)
	}
	return found
}
