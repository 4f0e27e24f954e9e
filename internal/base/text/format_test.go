package text

import (
	"os/exec"
	"strings"
	"testing"
)

func TestShellWordReachesTheCommandUnchanged(t *testing.T) {
	portable := []string{"", "plain/", `it's $HOME \n *`, "grün", "\x1b[1m'\\!\n.", "\xff1", "-\t%s\"$(`)"}
	for b := 1; b < 256; b++ {
		portable = append(portable, string([]byte{byte(b), '\t', byte(b), '1'}))
	}
	for shell, all := range map[string][]string{"sh": portable, "bash": append(portable, "\x1b[1m'\\!\n", "\n\n")} {
		line := `printf '%s\000'`
		for _, s := range all {
			line += " " + ShellWord(s)
		}
		out, err := exec.Command(shell, "-c", line).Output()
		if want := strings.Join(all, "\x00") + "\x00"; err != nil || string(out) != want || Escape(line) != line {
			t.Errorf("%s: %q gives %q, %v", shell, line, out, err)
		}
	}
}
