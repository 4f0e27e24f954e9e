package checker

import (
	"strings"
	"testing"
)

func TestQueue(t *testing.T) {
	// a is done, b waits in the second stage, c in the first, and d may never have been submitted.
	valid := func() Jobs {
		return Jobs{Acked: []string{"a", "b", "c"}, Unknown: []string{"d"}, Stages: []Stage{
			{Name: "first", Taken: []string{"a", "b"}, Left: []string{"c"}},
			{Name: "second", Taken: []string{"a"}, Left: []string{"b"}},
		}}
	}
	for name, c := range map[string]struct {
		change func(first, second *Stage)
		want   string
	}{
		"valid":                   {func(_, _ *Stage) {}, ""},
		"unknown submission":      {func(s, _ *Stage) { s.Left = append(s.Left, "d") }, ""},
		"unknown move":            {func(s, _ *Stage) { s.Taken, s.Unknown = s.Taken[:1], 1 }, ""},
		"unknown pop":             {func(_, s *Stage) { s.Taken, s.Unknown = nil, 1 }, ""},
		"lost submission":         {func(s, _ *Stage) { s.Left = nil }, "left first without"},
		"lost in a move":          {func(_, s *Stage) { s.Left = nil }, "left second without"},
		"lost in an unknown move": {func(s, _ *Stage) { s.Left, s.Unknown = nil, 1 }, "left second without"},
		"rejected move applied":   {func(s, _ *Stage) { s.Taken = s.Taken[:1] }, "left first without"},
		"handed out twice":        {func(_, s *Stage) { s.Taken = append(s.Taken, "a") }, "twice by second"},
		"handed out and kept":     {func(_, s *Stage) { s.Left = append(s.Left, "a") }, "twice by second"},
		"half a move":             {func(_, s *Stage) { s.Left = append(s.Left, "c") }, "still in first"},
		"invented":                {func(s, _ *Stage) { s.Left = append(s.Left, "e") }, "never submitted"},
	} {
		jobs := valid()
		c.change(&jobs.Stages[0], &jobs.Stages[1])
		got := strings.Join(Queue(jobs), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: the violations are %q, want %q", name, got, c.want)
		}
	}
}
