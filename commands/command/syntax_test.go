package command

import (
	"math"
	"strings"
	"testing"
)

// CheckRow checks that the arity, syntax, flags and key positions of a row are consistent.
func CheckRow(t *testing.T, c *Row) {
	if c.Summary == "" || c.Complexity == "" || c.Group == "" {
		t.Errorf("%s lacks its documentation", c.FullName())
	}
	if c.Parse == nil && c.Direct == nil && len(c.Sub) == 0 {
		t.Errorf("%s does nothing", c.FullName())
	}
	for _, f := range strings.Fields(c.Flags) {
		if f != "dangerous" && !strings.Contains(strings.Join(redisFlags, " "), f) {
			t.Errorf("%s: unknown flag %s", c.FullName(), f)
		}
	}
	least := 1
	if c.Parent != "" {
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
	if len(c.Sub) == 0 && c.Arity != want && !loose[c.FullName()] && !(c.Arity < 0 && -c.Arity == least) {
		t.Errorf("%s: arity %d, but its syntax says %d", c.FullName(), c.Arity, want)
	}
	if (c.FirstKey > 0 || c.NumKeysAt > 0 || c.StreamsAt > 0) != (c.Access != "") {
		t.Errorf("%s: key positions and access do not agree", c.FullName())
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
