package cli

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"kahuna/client"
)

func seqCommand() *cli.Command {
	return group("seq", "allocate numbers from sequences",
		callCommand("next", "NAME", "print the next value; with --count, the first value, last value and step of a range", 1, 1, seqNext,
			&cli.Int64Flag{Name: "count", Usage: "allocate this many values", DefaultText: "one value"},
			&cli.StringFlag{Name: "idem", Usage: "idempotency key: the same key returns the same result, which makes retries safe"}),
		callCommand("get", "NAME", "print a sequence's settings and last value", 1, 1, seqGet),
		callCommand("create", "NAME", "create a sequence; succeeds if it exists with the same settings", 1, 1, seqCreate,
			number("start", "the first value"), number("step", "the increment; may be negative"), number("min", "the smallest value"),
			number("max", "the largest value"), &cli.BoolFlag{Name: "cycle", Usage: "restart from the beginning when exhausted"}),
		callCommand("alter", "NAME", "change a sequence's settings and keep its last value", 1, 1, seqAlter,
			setting("step", "the increment; it must keep its sign"), setting("min", "the smallest value"), setting("max", "the largest value"),
			&cli.BoolFlag{Name: "cycle", Usage: "restart from the beginning when exhausted"},
			&cli.BoolFlag{Name: "no-cycle", Usage: "fail when exhausted"}))
}

// number returns an integer flag whose default the server chooses.
func number(name, text string) cli.Flag {
	return &cli.Int64Flag{Name: name, Usage: text, DefaultText: "the server's default"}
}

// setting returns an integer flag of seq alter.
func setting(name, text string) cli.Flag {
	return &cli.Int64Flag{Name: name, Usage: text, DefaultText: "unchanged"}
}

func seqNext(c *session) error {
	call := []string{"SEQNEXT", c.args[0]}
	call = c.appendOption(call, "COUNT", "count")
	call = c.appendOption(call, "IDEM", "idem")
	r, err := c.call(c.IsSet("idem"), call...)
	if err != nil {
		return err
	}
	if len(r.Parts) != 3 {
		return c.print(r.Int, map[string]any{"value": r.Int})
	}
	first, last, step := r.Parts[0].Int, r.Parts[1].Int, r.Parts[2].Int
	return c.print(fmt.Sprintf("%d %d %d", first, last, step), map[string]any{"first": first, "last": last, "step": step})
}

func seqGet(c *session) error {
	replies, err := c.read([]string{"SEQGET", c.args[0]})
	if err != nil {
		return err
	}
	r := &replies[0]
	if r.Nil() {
		return c.no(fmt.Errorf("sequence %q does not exist", c.args[0]))
	}
	var lines []string
	object := map[string]any{}
	for i := 0; i+1 < len(r.Parts); i += 2 {
		name, value := r.Parts[i].Text, plain(&r.Parts[i+1])
		if name == "cycle" {
			value = r.Parts[i+1].Int == 1
		}
		object[name] = value
		if value == nil {
			value = ""
		}
		lines = append(lines, fmt.Sprintf("%s %v", name, value))
	}
	return c.print(escaperFor(c.out).join(lines, "\n"), object)
}

// plain converts a scalar reply to its JSON value.
func plain(r *client.Reply) any {
	switch {
	case r.Nil():
		return nil
	case r.Kind == ':':
		return r.Int
	}
	return r.Text
}

func seqCreate(c *session) error {
	call := []string{"SEQCREATE", c.args[0]}
	for _, name := range []string{"start", "step", "min", "max"} {
		call = c.appendOption(call, name, name)
	}
	call = c.appendOption(call, "CYCLE", "cycle")
	if _, err := c.call(true, call...); err != nil { // SEQCREATE is idempotent
		return err
	}
	return c.print("OK", map[string]any{"created": c.args[0]})
}

func seqAlter(c *session) error {
	call := []string{"SEQALTER", c.args[0]}
	for _, name := range []string{"step", "min", "max"} {
		call = c.appendOption(call, name, name)
	}
	cycle, noCycle := c.Bool("cycle"), c.Bool("no-cycle") || c.IsSet("cycle") && !c.Bool("cycle")
	switch {
	case cycle && noCycle:
		return usage(errors.New("--cycle and --no-cycle exclude each other"))
	case cycle:
		call = append(call, "CYCLE")
	case noCycle:
		call = append(call, "NOCYCLE")
	}
	if _, err := c.call(false, call...); err != nil {
		return err
	}
	return c.print("OK", map[string]any{"altered": c.args[0]})
}
