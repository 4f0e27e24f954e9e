package cli

import (
	"cmp"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
)

// printReply prints a reply of any type. It then fails if the reply contains an error, as that of a script can.
func (c *invocation) printReply(r *client.Reply) (err error) {
	if c.Bool("json") {
		err = c.encodeJSON(replyJSON(r))
	} else {
		_, err = io.WriteString(c.out, replyText(r, escaperFor(c.out), text.IsTerminal(c.out)))
	}
	if inner := innerError(r); err == nil && inner != nil {
		return exit.With(exit.Refused, inner)
	}
	return err
}

func innerError(r *client.Reply) error {
	err := r.Err()
	for i := range r.Parts {
		err = cmp.Or(err, innerError(&r.Parts[i]))
	}
	return err
}

func isAggregate(r *client.Reply) bool { return strings.IndexByte("*~>%", r.Kind) >= 0 }

// scalarText returns the text of a reply that is no aggregate. That of nil is empty.
func scalarText(r *client.Reply) string {
	switch r.Kind {
	case ':', '#':
		return strconv.FormatInt(r.Int, 10)
	case '=': // A verbatim string begins with its format, and has lines that end with CRLF or LF.
		_, lines, _ := strings.Cut(r.Text, ":")
		return strings.ReplaceAll(lines, "\r\n", "\n")
	}
	return r.Text
}

// replyText returns a line for each scalar of a reply. In a map, the line begins with the scalar's key and a tab.
func replyText(r *client.Reply, escape escaper, terminal bool) string {
	if r.Kind == '$' && !terminal { // A string reaches a pipe unchanged, because no other line follows it.
		return r.Text + "\n"
	}
	var b strings.Builder
	var write func(prefix string, r *client.Reply)
	write = func(prefix string, r *client.Reply) {
		switch {
		case terminal && r.Nil():
			b.WriteString(prefix + "(nil)\n")
		case terminal && isAggregate(r) && len(r.Parts) == 0:
			b.WriteString(prefix + "(empty)\n")
		case r.Kind == '=':
			for line := range strings.Lines(scalarText(r)) {
				b.WriteString(prefix + escape(strings.TrimSuffix(line, "\n")) + "\n")
			}
		case !isAggregate(r) || len(r.Parts) == 0 && prefix != "":
			b.WriteString(prefix + escape(scalarText(r)) + "\n")
		case r.Kind == '%':
			for pair := range slices.Chunk(r.Parts, 2) {
				write(prefix+escape.key(scalarText(&pair[0]))+"\t", &pair[1])
			}
		default:
			for i := range r.Parts {
				if terminal && i > 0 && prefix == "" && r.Parts[i].Kind == '%' {
					b.WriteString("\n")
				}
				write(prefix, &r.Parts[i])
			}
		}
	}
	write("", r)
	return b.String()
}

// replyJSON returns the JSON value of a reply.
func replyJSON(r *client.Reply) any {
	switch {
	case r.Nil() || r.Kind == ':':
		return plain(r)
	case r.Kind == '#':
		return r.Int == 1
	case r.Kind == '-':
		return encodeBinary(map[string]any{"error": r.Text})
	case r.Kind == ',':
		if number, err := strconv.ParseFloat(r.Text, 64); err == nil && !math.IsInf(number, 0) && !math.IsNaN(number) {
			return number
		}
	case isAggregate(r):
		return aggregateJSON(r)
	case !utf8.ValidString(r.Text):
		return map[string]any{"base64": []byte(scalarText(r))}
	}
	return scalarText(r)
}

// aggregateJSON returns an object for a map whose keys are all text, and otherwise an array of the reply's parts.
func aggregateJSON(r *client.Reply) any {
	parts := make([]any, len(r.Parts))
	for i := range r.Parts {
		parts[i] = replyJSON(&r.Parts[i])
	}
	if r.Kind != '%' {
		return parts
	}
	object := map[string]any{}
	for pair := range slices.Chunk(parts, 2) {
		key, isText := pair[0].(string)
		if !isText {
			return parts
		}
		object[key] = pair[1]
	}
	return object
}
