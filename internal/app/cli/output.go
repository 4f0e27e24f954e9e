package cli

import (
	"encoding/json"
	"fmt"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/exit"
)

// print writes a result as a line of text, or as JSON with --json.
func (p program) print(c *cli.Context, text, object any) error {
	if c.Bool("json") {
		return p.printJSON(object)
	}
	_, err := fmt.Fprintln(p.out, text)
	return err
}

func (p program) printJSON(object any) error {
	encoder := json.NewEncoder(p.out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(object)
}

// no ends a command with a negative result. It prints null with --json, and the reason otherwise.
func (p program) no(c *cli.Context, why error) error {
	if c.Bool("json") {
		if err := p.printJSON(nil); err != nil {
			return err
		}
		return exit.With(exit.No, nil)
	}
	return exit.With(exit.No, why)
}
