package text

import (
	"slices"
	"strings"
)

// Closest returns the known name that name most likely stands for, or "" if none is similar. Names
// are words joined by '-' or '_', and letter case is ignored.
func Closest(name string, known []string) string {
	if len(name) > 100 {
		return ""
	}
	words := splitWords(name)
	typed := strings.Join(words, "")
	best, least := "", min(3, (len(typed)+1)/3)+1
	for _, candidate := range known {
		theirs := splitWords(candidate)
		distance := editDistance(typed, strings.Join(theirs, ""))
		// The words may be in another order, or one of them, such as a unit, may be missing.
		missing := len(theirs) - len(words)
		if len(words) > 1 && missing <= 1 && !slices.ContainsFunc(words, func(w string) bool { return !slices.Contains(theirs, w) }) {
			distance = min(distance, 1+max(missing, 0))
		}
		if distance < least {
			best, least = candidate, distance
		}
	}
	return best
}

func splitWords(name string) []string {
	return strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("-_. ", r) })
}

// editDistance counts the insertions, deletions, substitutions and swaps of adjacent bytes that turn
// a into b.
func editDistance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-2][j-2], d[i-1][j], d[i][j-1])
			default:
				d[i][j] = 1 + min(d[i-1][j-1], d[i-1][j], d[i][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
