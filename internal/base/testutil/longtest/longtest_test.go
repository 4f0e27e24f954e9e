package longtest

import (
	"flag"
	"strings"
	"testing"
)

func TestPick(t *testing.T) {
	original := flag.CommandLine
	defer func() { flag.CommandLine = original }()
	for _, c := range []struct{ full, args, want string }{
		{"", "", "quick"},
		{"", "-test.short=true -test.count=2", "quick"},
		{"", "-test.run=Nodes", "full"},
		{"", "-seed=7", "full"},
		{"1", "", "full"},
		{"1", "-test.short=true", "full"},
	} {
		t.Setenv("TEST_FULL", c.full)
		flag.CommandLine = flag.NewFlagSet("test", flag.ContinueOnError)
		for _, name := range []string{"test.short", "test.count", "test.run", "seed"} {
			flag.String(name, "", "")
		}
		if err := flag.CommandLine.Parse(strings.Fields(c.args)); err != nil {
			t.Fatal(err)
		}
		if got := Pick("quick", "full"); got != c.want {
			t.Errorf("TEST_FULL=%s with the flags %q picks %s, want %s", c.full, c.args, got, c.want)
		}
	}
}
