package commands

import (
	"fmt"
	"go/ast"
	goparser "go/parser"
	"go/token"
	"math"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/op"
)

// Every status declared in package op, except OK, has exactly one error mapping.
func TestStatusTable(t *testing.T) {
	file, err := goparser.ParseFile(token.NewFileSet(), "../internal/op/result.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || fmt.Sprint(spec.Type) != "Status" || len(spec.Values) != 1 {
			return true
		}
		number, err := strconv.Atoi(spec.Values[0].(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		found++
		_, isText := statusText[op.Status(number)]
		_, isCause := statusCause[op.Status(number)]
		if number != 0 && isText == isCause {
			t.Errorf("op.%s must have one row in the error table", spec.Names[0].Name)
		}
		return true
	})
	if found < 20 {
		t.Errorf("found only %d statuses", found)
	}
}

func TestParseInt(t *testing.T) {
	for _, s := range []string{"0", "1", "-1", "9223372036854775807", "-9223372036854775808", "10"} {
		want, _ := strconv.ParseInt(s, 10, 64)
		if got, ok := parseInt([]byte(s)); !ok || got != want {
			t.Errorf("%s: %d %v", s, got, ok)
		}
	}
	for _, s := range []string{"", "-", "+1", " 1", "1 ", "01", "-0", "-01", "1.0", "0x1", "9223372036854775808", "-9223372036854775809",
		"18446744073709551616", "99999999999999999999", "1e3", "١"} {
		if got, ok := parseInt([]byte(s)); ok {
			t.Errorf("%q is %d", s, got)
		}
	}
}

func FuzzParseInt(f *testing.F) {
	f.Add("1")
	f.Fuzz(func(t *testing.T, s string) {
		got, ok := parseInt([]byte(s))
		want, err := strconv.ParseInt(s, 10, 64)
		strict := err == nil && strconv.FormatInt(want, 10) == s
		if ok != strict || ok && got != want {
			t.Errorf("%q: %d %v", s, got, ok)
		}
	})
}

func TestSubrange(t *testing.T) {
	v := []byte("0123456789")
	for _, c := range []struct {
		start, end int64
		want       string
	}{{0, 0, "0"}, {0, -1, "0123456789"}, {-3, -1, "789"}, {5, 4, ""}, {10, 20, ""}, {math.MinInt64, math.MaxInt64, "0123456789"}, {-1, math.MinInt64, ""}, {math.MinInt64, math.MinInt64, "0"}} {
		if got := string(subrange(v, c.start, c.end)); got != c.want {
			t.Errorf("%d %d: %q, want %q", c.start, c.end, got, c.want)
		}
	}
	if got := subrange(nil, 0, -1); len(got) != 0 {
		t.Errorf("of nothing: %q", got)
	}
}

// The arity, syntax, flags and key positions of each row are consistent.
func TestSyntaxRows(t *testing.T) {
	check := func(c *Command) {
		if c.Summary == "" || c.Complexity == "" || c.Group == "" {
			t.Errorf("%s lacks its documentation", c.fullName())
		}
		if c.parse == nil && c.direct == nil && len(c.Sub) == 0 {
			t.Errorf("%s does nothing", c.fullName())
		}
		for _, f := range strings.Fields(c.Flags) {
			if f != "dangerous" && !strings.Contains(strings.Join(redisFlags, " "), f) {
				t.Errorf("%s: unknown flag %s", c.fullName(), f)
			}
		}
		least := 1
		if c.parent != "" {
			least = 2
		}
		optional := false
		for _, a := range parseSyntax(c.Syntax) {
			optional = optional || len(a.flags) > 0
			if !strings.Contains(strings.Join(a.flags, " "), "optional") {
				least += words(a)
			}
		}
		want := least
		if optional {
			want = -least
		}
		loose := map[string]bool{"auth": true, "flushall": true, "client|kill": true, "client|tracking": true, "client|list": true}
		if len(c.Sub) == 0 && c.Arity != want && !loose[c.fullName()] && !(c.Arity < 0 && -c.Arity == least) {
			t.Errorf("%s: arity %d, but its syntax says %d", c.fullName(), c.Arity, want)
		}
		if (c.FirstKey > 0 || c.NumKeysAt > 0) != (c.Access != "") {
			t.Errorf("%s: key positions and access do not agree", c.fullName())
		}
	}
	for _, row := range newTable().sorted {
		check(row)
		for i := range row.Sub {
			check(&row.Sub[i])
		}
	}
}

// words returns the minimum number of words in an argument.
func words(a argument) int {
	n := 1
	switch a.kind {
	case "oneof":
		n = math.MaxInt
		for _, p := range a.parts {
			n = min(n, words(p))
		}
		return n
	case "block":
		n = 0
		for _, p := range a.parts {
			if !strings.Contains(strings.Join(p.flags, " "), "optional") {
				n += words(p)
			}
		}
		return n
	case "pure-token":
		return 1
	}
	if a.token != "" {
		n++
	}
	return n
}

// Naming a command many times cannot produce an unbounded reply.
func TestDescriptionsAreBounded(t *testing.T) {
	r := newFixture(Limits{ReplyBytes: 10_000})
	for _, line := range []string{"COMMAND INFO", "COMMAND DOCS"} {
		if got := r.send(t, line+" get"); got[0] == '-' {
			t.Errorf("%s: %q", line, got)
		}
		if got := r.send(t, line+strings.Repeat(" get", 1000)); got != "-ERR reply too large (limit 10000 bytes)\r\n" {
			t.Errorf("%s of many: %.100q", line, got)
		}
	}
}

// Patterns are bounded, because a huge character set is searched for each byte of each key.
func TestPatternsAreBounded(t *testing.T) {
	r := newFixture(Limits{NameBytes: 100})
	for _, line := range []string{"KEYS ", "SCAN 0 MATCH ", "LOCKSCAN 0 MATCH ", "HSCAN h 0 MATCH ", "PUBSUB CHANNELS ", "COMMAND LIST FILTERBY PATTERN ", "CONFIG GET "} {
		if got := r.send(t, line+strings.Repeat("a", 100)); got[0] == '-' {
			t.Errorf("%s: %q", line, got)
		}
		if got := r.send(t, line+"["+strings.Repeat("a", 100)+"]"); got != "-ERR pattern too large (limit 100 bytes)\r\n" {
			t.Errorf("%s of a long set: %.100q", line, got)
		}
	}
}
