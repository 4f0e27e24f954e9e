package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/base/memory"
)

func TestWatchLimits(t *testing.T) {
	f := newFixture(command.Limits{FeedWatches: 2})
	c := f.client(1, 2)
	defer c.s.Close()
	pool := memory.NewPool(memory.PoolConfig{Bytes: 1 << 20, AccountBytes: 1 << 20})
	c.s.Conn.Memory = pool.NewAccount()
	want := func(line, part string) {
		t.Helper()
		if got := c.do(t, line); !strings.Contains(got, part) {
			t.Errorf("%s: got %q, want %q", line, got, part)
		}
	}
	want("CLIENT INFO", "lib-ver=\n")
	want("KWATCH OPEN", "OK")
	pool.SetPressure(true)
	want("KWATCH ADD a a", ":5")
	f.WatchCount.Add(10_000)
	want("KWATCH ADD b b", "-TRYAGAIN")
	pool.SetPressure(false)
	want("KWATCH ADD b b", ":5")
	want("KWATCH ADD c c", "-ERR too many watches on this connection (limit 2)")
	want("CLIENT INFO", " kwatch=2\n")
	want("SET a value", "OK")
	want("KWATCH READ 60000", "value")
	want("RESET", "RESET")
	want("KWATCH READ 1", "no watch set")
}

func TestOnlyASetWithKeepKeepsAWatchAfterItsPage(t *testing.T) {
	for open, kept := range map[string]bool{"KWATCH OPEN": false, "KWATCH OPEN KEEP": true} {
		c := newFixture(command.Limits{}).client(1, 2)
		defer c.s.Close()
		for _, line := range []string{open, "KWATCH ADD a a", "SET a first", "KWATCH READ 60000"} {
			c.do(t, line)
		}
		if has := strings.Contains(c.do(t, "CLIENT INFO"), " kwatch=1\n"); has != kept {
			t.Fatalf("%s: the watch is kept: %t", open, has)
		}
		if kept {
			c.do(t, "SET a second")
			if got := c.do(t, "KWATCH READ 60000"); !strings.Contains(got, "second") || strings.Contains(got, "first") {
				t.Errorf("the second page is %q", got)
			}
		}
	}
}
