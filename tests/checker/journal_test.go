package checker

import (
	"strings"
	"testing"
)

func TestJournal(t *testing.T) {
	for name, c := range map[string]struct {
		plant func(*JournalHistory)
		want  string
	}{
		"valid":                     {func(*JournalHistory) {}, ""},
		"a lost increment":          {func(h *JournalHistory) { h.Counts[1]-- }, "the counts are"},
		"a stale read":              {func(h *JournalHistory) { h.Appends[0][1].Numbers[1]-- }, "received the numbers"},
		"a lost entry":              {func(h *JournalHistory) { h.Entries[3] = "other" }, "is missing"},
		"a reordered pipeline":      {func(h *JournalHistory) { p := h.Appends[0]; p[0], p[1] = p[1], p[0] }, "was sent first"},
		"an append in the past":     {func(h *JournalHistory) { h.Appends[1][0].Call, h.Appends[1][0].Return = 0, 0 }, "a later request"},
		"a move that ran twice":     {func(h *JournalHistory) { h.Moves[1][0].Entry = "a" }, "issued twice"},
		"a move that skips another": {func(h *JournalHistory) { h.Moves[0][0].Entry = "c" }, "a later request"},
	} {
		h := JournalHistory{
			Appends: [][]JournalCall{
				{{1, 2, "a", []int64{1, 1}}, {1, 2, "b", []int64{2, 2}}},
				{{3, 4, "c", []int64{4, 4}}},
			},
			Moves:   [][]JournalCall{{{5, 6, "a", nil}}, {{7, 8, "b", nil}}},
			Entries: []string{"a", "b", "unknown", "c"},
			Counts:  []int64{4, 4},
		}
		c.plant(&h)
		found := strings.Join(Journal(h), "\n")
		if !strings.Contains(found, c.want) || c.want == "" && found != "" {
			t.Errorf("%s: found %q, want %q", name, found, c.want)
		}
	}
}
