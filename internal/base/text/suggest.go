package text

import (
	"slices"
	"strings"

	"github.com/xrash/smetrics"
)

// Closest returns the known name that name most likely stands for, or "" if none is similar. Names
// are words joined by '-' or '_', and letter case is ignored.
func Closest(name string, known []string) string {
	if len(name) > 100 {
		return ""
	}
	words := splitWords(name)
	typed := strings.Join(words, "")
	best, least := "", min(4, len(typed)*2/3)+1
	for _, candidate := range known {
		theirs := splitWords(candidate)
		distance := smetrics.WagnerFischer(typed, strings.Join(theirs, ""), 1, 1, 2) // A swap costs as much as a wrong letter.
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
