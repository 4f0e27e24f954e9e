package text

import (
	"os/exec"
	"testing"
)

func TestShellWordReachesTheCommandUnchanged(t *testing.T) {
	for _, s := range []string{"", "plain/", `it's $HOME \n *`, "grün", "\x1b[1m'\\!\n", "\xff1"} {
		word := ShellWord(s)
		out, err := exec.Command("bash", "-c", "printf %s "+word).Output()
		if err != nil || string(out) != s || Escape(word) != word {
			t.Errorf("%q is quoted as %q, which gives %q, %v", s, word, out, err)
		}
	}
}
