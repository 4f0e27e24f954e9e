// Package linediff compares two texts line by line.
//
// udiff.Lines ends its search after about 100 differences, and reports everything that it has not reached as replaced.
// This package first leaves out the lines that only one text has, which are most differences. It then searches each
// reported replacement again.
package linediff

import (
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff"
	"github.com/aymanbagabas/go-udiff/lcs"
)

// Edits returns the edits that turn before into after. They replace whole lines.
func Edits(before, after string) (edits []udiff.Edit) {
	old, oldStarts := sharedLines(before, after)
	next, nextStarts := sharedLines(after, before)
	oldEnd, nextEnd := 0, 0 // the offsets after the last unchanged line
	replaceUpTo := func(oldStart, nextStart int) {
		if oldStart > oldEnd || nextStart > nextEnd {
			edits = append(edits, udiff.Edit{Start: oldEnd, End: oldStart, New: after[nextEnd:nextStart]})
		}
	}
	match(old, next, 0, 0, func(i, k int) {
		replaceUpTo(oldStarts[i], nextStarts[k])
		oldEnd, nextEnd = oldStarts[i]+len(old[i]), nextStarts[k]+len(next[k])
	})
	replaceUpTo(len(before), len(after))
	return edits
}

// sharedLines returns the lines of text that other has too, and their offsets.
func sharedLines(text, other string) (lines []string, starts []int) {
	known, offset := slices.Sorted(strings.Lines(other)), 0
	for line := range strings.Lines(text) {
		if _, shared := slices.BinarySearch(known, line); shared {
			lines, starts = append(lines, line), append(starts, offset)
		}
		offset += len(line)
	}
	return lines, starts
}

// match calls unchanged, in order, with the indexes of each pair of equal lines. The first lines have the indexes firstA and firstB.
func match(a, b []string, firstA, firstB int, unchanged func(i, k int)) {
	i, k := 0, 0
	skipTo := func(end int) {
		for ; i < end; i, k = i+1, k+1 {
			unchanged(firstA+i, firstB+k)
		}
	}
	for _, d := range lcs.DiffLines(a, b) {
		skipTo(d.Start)
		i, k = d.End, d.ReplEnd
		replaces := d.End > d.Start && d.ReplEnd > d.ReplStart
		if replaces && d.End-d.Start+d.ReplEnd-d.ReplStart < len(a)+len(b) {
			match(a[d.Start:d.End], b[d.ReplStart:d.ReplEnd], firstA+d.Start, firstB+d.ReplStart, unchanged)
		}
	}
	skipTo(len(a))
}
