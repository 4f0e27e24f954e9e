// Package checker checks what clients observed against Kahuna's guarantees. Each checker is a pure
// function that returns one message per violation, and has tests that feed it invalid histories.
// The checkers assume nothing about the implementation.
//
// Call them outside a synctest bubble, where the linearizability search could never time out.
package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kahuna/tests/checker/history"
)

// violation formats a message followed by the events that show it.
func violation(check string, events []*history.Event, format string, args ...any) string {
	text := check + ": " + fmt.Sprintf(format, args...)
	for _, e := range events {
		text += "\n    " + e.String()
	}
	return text
}

// known returns the events with a known outcome.
func known(events []*history.Event) []*history.Event {
	return slices.DeleteFunc(slices.Clone(events), func(e *history.Event) bool { return !e.Known() })
}

// span is a time interval. It includes from and excludes to.
type span struct{ from, to time.Duration }

func (s span) holds(from, to time.Duration) bool { return s.from <= from && to < s.to }

// inRealTime passes each operation to called, in call order. Before that, it passes every
// operation that returned before the call to returned.
func inRealTime[T any](ops []T, when func(T) span, returned, called func(T)) {
	calls := slices.SortedFunc(slices.Values(ops), func(a, b T) int { return cmp.Compare(when(a).from, when(b).from) })
	ends := slices.SortedFunc(slices.Values(ops), func(a, b T) int { return cmp.Compare(when(a).to, when(b).to) })
	for _, o := range calls {
		for ; len(ends) > 0 && when(ends[0]).to < when(o).from; ends = ends[1:] {
			returned(ends[0])
		}
		called(o)
	}
}
