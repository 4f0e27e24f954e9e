// Package scripttest runs command scripts on Redis and on another server and compares the replies
// byte for byte. Only tests import it.
//
// Each line of a script is a command. A word with spaces or special bytes is a quoted Go string. A
// line that begins with # is a comment. A leading modifier relaxes the comparison:
//
//	@any     any reply is accepted
//	@kind    only the first byte is compared
//	@near    integers may differ by 10, or by 10,000 if they exceed 10,000
//	@sorted  array elements may be in any order
package scripttest

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/redis/resp/resptest"
)

// Step is one command of a script.
type Step struct {
	Line     int
	Modifier string // "", any, kind, near, sorted
	Args     []string
}

// Load reads a script.
func Load(t testing.TB, path string) []Step {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var steps []Step
	for i, line := range strings.Split(string(data), "\n") {
		words, err := Words(line)
		if err != nil {
			t.Fatalf("%s:%d: %v", path, i+1, err)
		}
		if len(words) == 0 {
			continue
		}
		s := Step{Line: i + 1, Args: words}
		if modifier, ok := strings.CutPrefix(words[0], "@"); ok {
			s.Modifier, s.Args = modifier, words[1:]
		}
		steps = append(steps, s)
	}
	return steps
}

// Words splits a line of a script into words. A comment has none.
func Words(line string) (words []string, err error) {
	line = strings.TrimSpace(line)
	if strings.HasPrefix(line, "#") {
		return nil, nil
	}
	for line != "" {
		word, rest := line, ""
		if line[0] == '"' {
			quoted, err := strconv.QuotedPrefix(line)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", line, err)
			}
			rest = line[len(quoted):]
			if word, err = strconv.Unquote(quoted); err != nil {
				return nil, err
			}
		} else if i := strings.IndexByte(line, ' '); i >= 0 {
			word, rest = line[:i], line[i:]
		}
		words = append(words, word)
		line = strings.TrimSpace(rest)
	}
	return words, nil
}

// A Call sends one command and returns its raw reply.
type Call func(args []string) (string, error)

// Compare runs the steps on both servers and reports every difference. It returns the number of
// commands compared.
func Compare(t testing.TB, steps []Step, want, got Call) (compared int) {
	t.Helper()
	for _, s := range steps {
		w, err := want(s.Args)
		if err != nil {
			t.Fatalf("line %d: %q: Redis: %v", s.Line, s.Args, err)
		}
		g, err := got(s.Args)
		if err != nil {
			t.Fatalf("line %d: %q: %v", s.Line, s.Args, err)
		}
		if compared++; !s.same(w, g) {
			from := differAt(w, g)
			t.Errorf("line %d: %q: at byte %d\n  Redis: %.200q\n  here:  %.200q", s.Line, s.Args, from, w[from:], g[from:])
		}
	}
	return compared
}

// differAt returns an offset shortly before the first difference.
func differAt(a, b string) int {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	return max(i-60, 0)
}

func (s Step) same(want, got string) bool {
	switch s.Modifier {
	case "any":
		return got != ""
	case "kind":
		return got[0] == want[0]
	case "near":
		return near(want, got)
	case "sorted":
		return slices.Equal(sorted(want), sorted(got))
	}
	return want == got
}

func near(want, got string) bool {
	w, err1 := strconv.ParseInt(strings.TrimRight(want[1:], "\r\n"), 10, 64)
	g, err2 := strconv.ParseInt(strings.TrimRight(got[1:], "\r\n"), 10, 64)
	limit := int64(10)
	if max(w, -w) > 10_000 {
		limit = 10_000
	}
	return err1 == nil && err2 == nil && (w < 0) == (g < 0) && max(w-g, g-w) <= limit
}

// sorted returns the sorted elements of an array, followed by its header.
func sorted(reply string) []string {
	r := bufio.NewReader(strings.NewReader(reply))
	head, err := r.ReadString('\n')
	if err != nil {
		return []string{reply}
	}
	var all []string
	for {
		e, err := resptest.ReadRaw(r)
		if err != nil {
			slices.Sort(all)
			return append(all, head)
		}
		all = append(all, e)
	}
}
