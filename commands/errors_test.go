package commands

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
)

func TestErrorsReachClient(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	r.fake.fail = fmt.Errorf("%w: no leader", router.ErrTryAgain)
	for _, line := range []string{"GET k", "SET k v", "MSET a 1 b 2", "MGET a b", "MSETNX a 1", "SCAN 0", "KEYS *", "TIMESTAMP",
		"WATCH k", "FLUSHALL", "RENAME a b", "KPREFIX p", "KGET k ASOF 0", "KGET k ASOF -5", "DBSIZE", "RANDOMKEY"} {
		if got := c.do(t, line); !strings.HasPrefix(got, "-TRYAGAIN ") || !wellFormed(got, 1) {
			t.Errorf("%s: %q", line, got)
		}
	}
	for _, line := range []string{"GET k", "DBSIZE"} {
		got := c.send([]string{"MULTI"}, strings.Fields(line), []string{"EXEC"})
		if !strings.HasPrefix(got, "+OK\r\n+QUEUED\r\n-TRYAGAIN ") || !wellFormed(got, 3) {
			t.Errorf("EXEC of %s: %q", line, got)
		}
	}
}
