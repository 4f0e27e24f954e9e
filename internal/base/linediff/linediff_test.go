package linediff

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/aymanbagabas/go-udiff"
)

// removed checks that the edits turn before into after, and returns how many lines they remove.
func removed(t *testing.T, before, after string) (lines int) {
	t.Helper()
	edits := Edits(before, after)
	if got, err := udiff.Apply(before, edits); err != nil || got != after {
		t.Fatalf("the edits turn %.100q into %.100q, want %.100q; error %v", before, got, after, err)
	}
	for _, e := range edits {
		lines += strings.Count(before[e.Start:e.End], "\n")
	}
	return lines
}

func TestUnchangedLinesStay(t *testing.T) {
	const lines = 3000
	for name, x := range map[string]struct {
		changed     func(i int) bool
		replacement func(i int) int
		want        int
	}{
		"scattered":           {func(i int) bool { return i%10 == 0 }, func(i int) int { return -i - 1 }, 300},
		"at both ends":        {func(i int) bool { return i < 200 || i >= lines-200 }, func(i int) int { return -i - 1 }, 400},
		"scattered and moved": {func(i int) bool { return i%10 == 0 }, func(i int) int { return (i + lines/2) % lines }, 300},
	} {
		var before, after strings.Builder
		for i := range lines {
			fmt.Fprintln(&before, i)
			if x.changed(i) {
				i = x.replacement(i)
			}
			fmt.Fprintln(&after, i)
		}
		if got := removed(t, before.String(), after.String()); got != x.want {
			t.Errorf("%s: %d lines are removed, want %d", name, got, x.want)
		}
	}
}

func TestEditsOfRandomTexts(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	random := func() string {
		text := make([]byte, rng.IntN(1<<rng.IntN(12)))
		for i := range text {
			text[i] = "ab\n"[rng.IntN(3)]
		}
		return string(text)
	}
	for range 500 {
		removed(t, random(), random())
	}
}
