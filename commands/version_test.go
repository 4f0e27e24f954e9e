package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

func TestCommandRequiresClusterVersion(t *testing.T) {
	const refusal = "-ERR SET requires cluster version 10\r\n"
	r := newFixture(command.Limits{})
	r.Table.Find([]byte("set")).MinVersion = op.Newest
	r.fake.behind = true
	c := r.client(1, 2)
	if got := c.do(t, "SET k v"); got != refusal {
		t.Errorf("SET at version 9: %q", got)
	}
	if got := c.do(t, `EVAL "return redis.call('SET', KEYS[1], 'v')" 1 k`); !strings.Contains(got, "requires cluster version 10") {
		t.Errorf("SET in a script at version 9: %q", got)
	}
	if got := c.do(t, "GET k"); got != "$-1\r\n" {
		t.Errorf("GET after the refused writes: %q", got)
	}
	r.fake.behind = false
	if got := c.do(t, "SET k v"); got != "+OK\r\n" {
		t.Errorf("SET at version 10: %q", got)
	}
}
