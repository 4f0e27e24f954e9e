package cli

import (
	"encoding/json"
	"fmt"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/exit"
)

// print prints what a command found out: as text and a line end, or as JSON.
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

// no ends a command whose answer is no: JSON says null, a person is told why.
func (p program) no(c *cli.Context, why error) error {
	if c.Bool("json") {
		if err := p.printJSON(nil); err != nil {
			return err
		}
		return exit.With(exit.No, nil)
	}
	return exit.With(exit.No, why)
}
