package commands

import (
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
)

// TestLists covers what testdata/lists.script cannot compare with Redis.
func TestLists(t *testing.T) {
	r := newFixture(command.Limits{ValueBytes: 100})
	c := r.client(1, 2)
	c.do(t, "RPUSH l a b c")
	for line, want := range map[string]string{
		"KGET l":                              "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n",
		"RPUSH l " + strings.Repeat("x", 101): "-ERR value too large",
		"LLEN l":                              ":3\r\n",
		"SCAN 0 TYPE list":                    "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nl\r\n",
		"BLPOP none x":                        "-ERR timeout is not a float or out of range\r\n",
		"BLPOP none -1":                       "-ERR timeout is negative\r\n",
		"BLPOP none 1e17":                     "-ERR timeout is out of range\r\n",
	} {
		if got := c.do(t, line); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// The keys of one BLPOP are limited, because each awaited key costs memory.
func TestBlockingPopKeyLimit(t *testing.T) {
	c := newFixture(command.Limits{Watches: 2}).client(1, 2)
	c.do(t, "RPUSH b x")
	if got := c.do(t, "BLPOP a b 0"); got != "*2\r\n$1\r\nb\r\n$1\r\nx\r\n" {
		t.Errorf("%q", got)
	}
	if got := c.do(t, "BLPOP a b b 0.01"); got != "-ERR too many keys to wait for (limit 2)\r\n" {
		t.Errorf("%q", got)
	}
}

// A timeout that rounds to zero is not unlimited.
func TestBlockingPopTinyTimeout(t *testing.T) {
	paused(t, func(r *fixture) {
		c := r.blocking(1)
		c.serve("BLPOP none 0.0000000001")
		time.Sleep(time.Second)
		c.want(t, "*-1\r\n")
	})
}
