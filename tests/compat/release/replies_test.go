package release

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"kahuna/tests/framework/wire"
)

// TestReplies checks that commands reply as they did in the release.
func TestReplies(t *testing.T) {
	eachRelease(t, func(t *testing.T, recorded string) {
		for _, diff := range replay(start(t, t.TempDir()), recorded+"commands.txt", true, *record != "") {
			t.Error(diff)
		}
	})
}

// replay runs the commands of a transcript, whose lines have the form "command => reply". It
// returns the differences, or rewrites the file if save is set. An argument in double quotes is a
// Go string without spaces.
func replay(s *server, file string, mask, save bool) (diffs []string) {
	lines := readLines(s.t, file)
	for i, line := range lines {
		if line == "" || line[0] == '#' {
			continue
		}
		command, want, _ := strings.Cut(line, " => ")
		args := strings.Fields(command)
		for j, arg := range args {
			if unquoted, err := strconv.Unquote(arg); err == nil {
				args[j] = unquoted
			}
		}
		got := format(s.do(args...), mask)
		if lines[i] = command + " => " + got; got != announced(args[0], want) && !save {
			diffs = append(diffs, fmt.Sprintf("%s:%d: %s\n got %s\nwant %s", file, i+1, command, got, want))
		}
	}
	if save {
		writeLines(s.t, file, lines)
	}
	return diffs
}

// announced applies the changes that the changelog announces to a recorded reply.
func announced(command, reply string) string {
	if command == "KCHANGES" || command == "KWATCH" {
		return strings.ReplaceAll(reply, `$"waiting" :0`, `$"waiting" nil`)
	}
	return reply
}

// format prints a reply with its RESP types. It keeps only the prefix of an error, and always masks
// remaining times. With mask it also masks timestamps and fencing tokens.
func format(r *wire.Reply, mask bool) string {
	switch {
	case r.Kind == '-':
		prefix, _, _ := strings.Cut(r.Text, " ")
		return "-" + prefix
	case r.Kind == ':' && mask && r.Int > 1e12:
		return ":T"
	case r.Kind == ':' || r.Kind == '#':
		return fmt.Sprintf("%c%d", r.Kind, r.Int)
	case r.Nil():
		return "nil"
	case r.Kind == '*' || r.Kind == '%' || r.Kind == '~':
		parts := make([]string, len(r.Parts))
		for i, part := range r.Parts {
			if parts[i] = format(part, mask); i > 0 && r.Parts[i-1].Text == "ttl-ms" && part.Int > 0 {
				parts[i] = ":TTL"
			}
		}
		return fmt.Sprintf("%c[%s]", r.Kind, strings.Join(parts, " "))
	}
	return fmt.Sprintf("%c%q", r.Kind, r.Text)
}
