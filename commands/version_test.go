package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

func TestCommandRequiresClusterVersion(t *testing.T) {
	const refusal = "-ERR SET requires cluster version 11\r\n"
	r := newFixture(command.Limits{})
	r.Table.Find([]byte("set")).MinVersion = op.Newest
	r.fake.behind = true
	c := r.client(1, 2)
	if got := c.do(t, "SET k v"); got != refusal {
		t.Errorf("SET at version 10: %q", got)
	}
	if got := c.do(t, `EVAL "return redis.call('SET', KEYS[1], 'v')" 1 k`); !strings.Contains(got, "requires cluster version 11") {
		t.Errorf("SET in a script at version 10: %q", got)
	}
	if got := c.do(t, "GET k"); got != "$-1\r\n" {
		t.Errorf("GET after the refused writes: %q", got)
	}
	r.fake.behind = false
	if got := c.do(t, "SET k v"); got != "+OK\r\n" {
		t.Errorf("SET at version 11: %q", got)
	}
}

func TestCommandsThatOmitALongString(t *testing.T) {
	r, resultBytes := newFixture(command.Limits{}), new(int)
	o := r.options
	o.Backend = measured{r.fake, resultBytes}
	c := &client{s: NewHandler(o).Open(command.Conn{ID: 1})}
	c.do(t, "SET k "+strings.Repeat("1", 2000))
	c.do(t, "SET short "+strings.Repeat("x", 44))
	c.do(t, "RPUSH list a")
	for line, want := range map[string]string{
		"GETRANGE k -2 -1": "$2\r\n11", "GETRANGE list 0 1": "-WRONGTYPE", "GETRANGE nosuch 0 1": "$0\r\n",
		"STRLEN k": ":2000", `SETRANGE k 5 ""`: ":2000", "STRLEN nosuch": ":0", "STRLEN list": "-WRONGTYPE", "MEMORY USAGE k": ":2129",
		"OBJECT ENCODING k": "$3\r\nraw", "OBJECT ENCODING short": "$6\r\nembstr", "OBJECT REFCOUNT k": ":1",
	} {
		if got := c.do(t, line); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	*resultBytes = 0
	c.do(t, "STRLEN k")
	if *resultBytes >= 2000 {
		t.Errorf("STRLEN has read %d bytes", *resultBytes)
	}
}
