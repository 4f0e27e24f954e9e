package commands

import (
	"strings"
	"testing"

	"kahuna/internal/op"
)

func TestCommandRequiresClusterVersion(t *testing.T) {
	const refusal = "-ERR SET requires cluster version 2\r\n"
	r := newFixture(Limits{})
	r.table.find([]byte("set")).MinVersion = op.V2
	r.fake.v1 = true
	c := r.client(1, 2)
	if got := c.do(t, "SET k v"); got != refusal {
		t.Errorf("SET at version 1: %q", got)
	}
	if got := c.do(t, `EVAL "return redis.call('SET', KEYS[1], 'v')" 1 k`); !strings.Contains(got, "requires cluster version 2") {
		t.Errorf("SET in a script at version 1: %q", got)
	}
	if got := c.do(t, "GET k"); got != "$-1\r\n" {
		t.Errorf("GET after the refused writes: %q", got)
	}
	r.fake.v1 = false
	if got := c.do(t, "SET k v"); got != "+OK\r\n" {
		t.Errorf("SET at version 2: %q", got)
	}
}

func TestLeasesRequireClusterVersion(t *testing.T) {
	r := newFixture(Limits{})
	r.fake.v1 = true
	c := r.client(1, 2)
	for _, line := range []string{
		"LEASE GRANT 1000", "LEASE SCAN 0", "KSET k v LEASE 1", "LOCK l o 0 WAIT 10 LEASE 1", "KSET k v IFHELD l 1", "KDEL k IFHELD l 1",
	} {
		if got := c.do(t, line); !strings.HasSuffix(got, " requires cluster version 2\r\n") {
			t.Errorf("%s at version 1: %q", line, got)
		}
	}
}

func TestFlushDBOnANodeThatMissedTheUpgrade(t *testing.T) {
	r := newFixture(Limits{})
	zero, one := r.client(1, 2), r.client(2, 2)
	zero.do(t, "SET k zero")
	one.do(t, "SELECT 1")
	one.do(t, "SET k one")
	r.fake.v1, r.fake.finalized = true, true
	if got := zero.do(t, "FLUSHDB") + zero.do(t, "EXISTS k") + one.do(t, "EXISTS k"); got != "+OK\r\n:0\r\n:1\r\n" {
		t.Errorf("FLUSHDB in database 0, then EXISTS in 0 and 1: %q", got)
	}
}
