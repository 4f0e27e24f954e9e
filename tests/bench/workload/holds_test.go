package workload

import (
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/redcon"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/system"
)

// Plain and routed workers send the same commands, and the worker of a later cell keeps the lease.
func TestCommandsOfHolds(t *testing.T) {
	for kind, want := range map[Kind][]string{
		LeasedLock: {"LEASE GRANT 86400000",
			"LOCK leased:0 owner:0 0 WAIT 30000 LEASE 1 HOLDER 0", "UNLOCK leased:0 owner:0 TOKEN 2 LEASE 1 HOLDER 0",
			"LOCK leased:0 owner:0 0 WAIT 30000 LEASE 1 HOLDER 0", "UNLOCK leased:0 owner:0 TOKEN 4 LEASE 1 HOLDER 0"},
		FencedLock: {
			"LOCK fenced:0 owner:0 30000 WAIT 30000", "KSET fenced:0:key 0 IFHELD fenced:0 1", "UNLOCK fenced:0 owner:0 TOKEN 1",
			"LOCK fenced:0 owner:0 30000 WAIT 30000", "KSET fenced:0:key 0 IFHELD fenced:0 4", "UNLOCK fenced:0 owner:0 TOKEN 4"},
	} {
		for _, name := range []string{system.Kahuna, system.KahunaRouted} {
			if got := commandsOfTwoCells(t, name, kind); !slices.Equal(got, want) {
				t.Errorf("%s:\ngot  %q\nwant %q", name, got, want)
			}
		}
	}
}

// commandsOfTwoCells runs one operation in each of two cells. The server answers a command with its number.
func commandsOfTwoCells(t *testing.T, name string, kind Kind) []string {
	var mu sync.Mutex
	var commands []string
	addr := serve(t, func(c redcon.Conn, cmd redcon.Command) {
		if string(cmd.Args[0]) == "CLUSTER" {
			c.WriteAny([]any{[]any{0, slots - 1, []any{"127.0.0.1", c.NetConn().LocalAddr().(*net.TCPAddr).Port}}})
			return
		}
		var words []string
		for _, arg := range cmd.Args {
			words = append(words, string(arg))
		}
		mu.Lock()
		defer mu.Unlock()
		commands = append(commands, strings.Join(words, " "))
		c.WriteInt(len(commands))
	})
	d, err := NewDriver(name, Cluster{Addrs: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for range 2 {
		w, err := d.Worker(t.Context(), Workload{Kind: kind, Pipeline: 1}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Do(new(load.Tally)); err != nil {
			t.Fatal(err)
		}
		_ = w.Close()
	}
	mu.Lock()
	defer mu.Unlock()
	return commands
}
