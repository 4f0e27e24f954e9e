package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
)

// print writes a result as a line of text, or as JSON with --json. The caller escapes users' text
// in line.
func (c *invocation) print(line any, object map[string]any) error {
	if c.Bool("json") {
		return c.encodeJSON(encodeBinary(object))
	}
	_, err := fmt.Fprintln(c.out, line)
	return err
}

// encodeBinary encodes each string field that is not valid UTF-8 in base64, because JSON cannot hold
// arbitrary bytes. The field's name gets the suffix -base64. It changes and returns object.
func encodeBinary(object map[string]any) map[string]any {
	for name, value := range object {
		if s, ok := value.(string); ok && !utf8.ValidString(s) {
			delete(object, name)
			object[name+"-base64"] = []byte(s)
		}
	}
	return object
}

// encodeJSON writes a value as JSON on one line, with all control characters escaped.
func (c *invocation) encodeJSON(object any) error {
	var encoded, out bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(object); err != nil {
		return err
	}
	// The encoder escapes only the control characters below U+0020.
	for _, r := range encoded.String() {
		if r != '\n' && text.IsControl(r) {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	_, err := out.WriteTo(c.out)
	return err
}

// escaper makes users' text fit into a line of output.
type escaper func(string) string

// escaperFor returns the escaper for names and values. Scripts depend on exact bytes, so it escapes
// only line ends unless w is a terminal.
func escaperFor(w io.Writer) escaper {
	if text.IsTerminal(w) {
		return text.Escape
	}
	return strings.NewReplacer("\n", `\n`, "\r", `\r`).Replace
}

// key escapes a key in a listing. It also escapes tabs, which separate the key from the other columns.
func (escape escaper) key(key string) string { return strings.ReplaceAll(escape(key), "\t", `\t`) }

// join escapes each part and joins the parts with separator.
func (escape escaper) join(parts []string, separator string) string {
	escaped := make([]string, len(parts))
	for i, part := range parts {
		escaped[i] = escape(part)
	}
	return strings.Join(escaped, separator)
}

// no ends a command with a negative result. It prints null with --json, and the reason otherwise.
func (c *invocation) no(why error) error {
	if c.Bool("json") {
		if err := c.encodeJSON(nil); err != nil {
			return err
		}
		return exit.With(exit.No, nil)
	}
	return exit.With(exit.No, why)
}
