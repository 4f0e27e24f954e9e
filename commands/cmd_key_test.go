package commands

import (
	"regexp"
	"strings"
	"testing"

	"kahuna/commands/command"
)

func TestIfTimestamp(t *testing.T) {
	f := newFixture(command.Limits{})
	c := f.client(1, 3)
	timestamp := func() string {
		return regexp.MustCompile(`timestamp\r\n:(\d+)`).FindStringSubmatch(c.do(t, "KGET k META"))[1]
	}
	want := func(line, reply string) {
		t.Helper()
		if got := strings.TrimSpace(c.do(t, line)); got != reply {
			t.Errorf("%s: got %q, want %q", line, got, reply)
		}
	}
	want("KSET k a", ":1")
	first := timestamp()
	want("KSET k b IFTS "+first, ":2")
	want("KSET k c IFTS "+first, "_")
	want("KDEL k IFTS "+first, ":0")
	want("KDEL k IFTS "+timestamp(), ":1")
}
