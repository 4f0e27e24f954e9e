package commands

import (
	"bytes"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/script"
)

func TestCommandRequiresClusterVersion(t *testing.T) {
	const refusal = "-ERR SET requires cluster version 8\r\n"
	r := newFixture(command.Limits{})
	r.Table.Find([]byte("set")).MinVersion = op.V8
	r.fake.behind = true
	c := r.client(1, 2)
	if got := c.do(t, "SET k v"); got != refusal {
		t.Errorf("SET at version 7: %q", got)
	}
	if got := c.do(t, `EVAL "return redis.call('SET', KEYS[1], 'v')" 1 k`); !strings.Contains(got, "requires cluster version 8") {
		t.Errorf("SET in a script at version 7: %q", got)
	}
	if got := c.do(t, "GET k"); got != "$-1\r\n" {
		t.Errorf("GET after the refused writes: %q", got)
	}
	r.fake.behind = false
	if got := c.do(t, "SET k v"); got != "+OK\r\n" {
		t.Errorf("SET at version 8: %q", got)
	}
}

func TestAssertingScriptIsNotShippedToAnEarlierRelease(t *testing.T) {
	const asserting = "redis.pcall('LockAssert','l',1)"
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.do(t, `SCRIPT LOAD "`+asserting+`"`)
	c.do(t, "SCRIPT LOAD return")
	for line, asserts := range map[string]bool{
		"EVAL return 0": false, "EVALSHA " + script.SHA("return") + " 0": false, "EVAL return 0 LockAssert": true,
		"EVAL " + asserting + " 0": true, "EVALSHA " + script.SHA(asserting) + " 0": true, "EVALSHA unknown 0": true,
	} {
		l := commandLine{args: bytes.Fields([]byte(line))}
		l.row, _ = r.Table.Resolve(l.args)
		for _, r.fake.behind = range []bool{false, true} {
			if kept := c.s.encodeShipment(2, false, l) == nil; kept != (asserts && r.fake.behind) {
				t.Errorf("%s: before version 8: %t; stays on its node: %t", line, r.fake.behind, kept)
			}
		}
	}
}
