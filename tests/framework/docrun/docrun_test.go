package docrun

import (
	"slices"
	"testing"
)

func TestBlocks(t *testing.T) {
	page := "# A\n\n    other\n\n## B\n\ntext\n    continued\n\n    one \\\n      two\n\n1. step\n\n       three\n\n```sh\n# four\n\nfive\n```\n## C\n\n    other\n"
	if got, want := blocks(page, "B"), []string{"one \\\n  two\n", "three\n", "# four\n\nfive\n"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestShellStopsAtFailure(t *testing.T) {
	s := NewShell(t, "kahuna")
	s.Replace = []string{"WORD", "replaced"}
	if out, err := s.Try("echo WORD\nfalse | true\necho unreachable"); err == nil || out != "replaced\n" {
		t.Errorf("got %q, %v", out, err)
	}
}
