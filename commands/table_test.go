package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
)

// Naming a command many times cannot produce an unbounded reply.
func TestDescriptionsAreBounded(t *testing.T) {
	r := newFixture(command.Limits{ReplyBytes: 10_000})
	for _, line := range []string{"COMMAND INFO", "COMMAND DOCS"} {
		if got := r.send(t, line+" get"); got[0] == '-' {
			t.Errorf("%s: %q", line, got)
		}
		if got := r.send(t, line+strings.Repeat(" get", 1000)); got != "-ERR reply too large (limit 10000 bytes); read less at once or raise reply-bytes-max\r\n" {
			t.Errorf("%s of many: %.100q", line, got)
		}
	}
}

// Patterns are bounded, because a huge character set is searched for each byte of each key.
func TestPatternsAreBounded(t *testing.T) {
	r := newFixture(command.Limits{NameBytes: 100})
	for _, line := range []string{"KEYS ", "SCAN 0 MATCH ", "LOCKSCAN 0 MATCH ", "HSCAN h 0 MATCH ", "PUBSUB CHANNELS ", "COMMAND LIST FILTERBY PATTERN ", "CONFIG GET "} {
		if got := r.send(t, line+strings.Repeat("a", 100)); got[0] == '-' {
			t.Errorf("%s: %q", line, got)
		}
		if got := r.send(t, line+"["+strings.Repeat("a", 100)+"]"); got != "-ERR pattern too large (limit 100 bytes)\r\n" {
			t.Errorf("%s of a long set: %.100q", line, got)
		}
	}
}
