package cli

import (
	"fmt"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestIntegerFlagsAreDecimal(t *testing.T) {
	forms := map[string]string{"004217": "4217", "089": "89", "000": "0", "0_10": "10", "1_000": "1000", "0x100": "256", "0o17": "15", "00x1": ""}
	eachCommand(program{}.app().Commands, "", func(name string, c *cli.Command) {
		for _, f := range c.Flags {
			switch f.(type) {
			case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag:
			default:
				continue
			}
			if !c.SkipFlagParsing {
				t.Errorf("%s has an integer flag, but is no clientCommand", name)
			}
			for typed, want := range forms {
				if got := parseFlag(f, typed); got != want {
					t.Errorf("%s --%s %s: got %q, want %q", name, f.Names()[0], typed, got, want)
				}
			}
		}
	})
	if got := parseFlag(number("step", ""), "-010"); got != "-10" {
		t.Errorf("--step -010: got %q", got)
	}
	if got := parseFlag(&cli.StringFlag{Name: "idem"}, "007"); got != "007" {
		t.Errorf("--idem 007: got %q", got)
	}
}

// parseFlag returns the value that a clientCommand gets for a flag, or "" if it refuses the text.
func parseFlag(f cli.Flag, typed string) (value string) {
	name := f.Names()[0]
	app := program{}.app()
	app.Commands = []*cli.Command{clientCommand("check", "", "", []cli.Flag{f}, func(c *invocation) error {
		value = fmt.Sprint(c.Value(name))
		return nil
	})}
	_ = app.Run([]string{"kahuna", "check", "--" + name, typed})
	return value
}
