package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
)

// Each case sends a command between a debit and COMMIT, in one pipeline with the latter.
func TestRefusedCommandDoomsTheTransaction(t *testing.T) {
	const rolledBack, committed = "-ERR the transaction was rolled back: nothing was changed", ":"
	large := strings.Repeat("x", 2000)
	for _, tc := range []struct {
		line  string
		fail  error
		want  string
		begin string
	}{
		{line: "INCR a:to", fail: router.ErrClusterDown, want: "-CONFLICT "},
		{line: "INCR a:to", fail: router.ErrTryAgain, want: "-CONFLICT "},
		{line: "GET a:to", fail: router.ErrUncertain, want: "-CONFLICT "},
		{line: "LOCKASSERT a:lock 1", fail: router.ErrClusterDown, want: "-CONFLICT "},
		{line: "INCR a:to", fail: router.ErrFault, want: rolledBack},
		{line: "INCR other", want: rolledBack},
		{line: "FLUSHALL", want: rolledBack},
		{line: "EVAL \"redis.call('incr','a:to') redis.call('incr','other')\" 0", want: rolledBack},
		{line: "SORT a:list BY other:*", want: rolledBack},
		{line: "SET a:to " + large, want: rolledBack},
		{line: "SETRANGE a:to 5000 x", want: rolledBack},
		{line: "SET a:" + large + " 1", want: rolledBack},
		{line: "INCRBY a:to", want: rolledBack},
		{line: "LOCKASSERT a:lock 1", want: "-NOTHELD "},
		{line: "LPUSH a:from x", want: committed},
		{line: "INCRBY a:to x", want: committed},
		{line: "EVAL \"return redis.error_reply('ERR amount too large')\" 0", want: committed},
		{line: "BEGIN", want: committed},
		{line: "INCR other", begin: "READONLY", want: committed},
		{line: "GET a:to", begin: "READONLY", fail: router.ErrClusterDown, want: committed},
	} {
		r := newFixture(command.Limits{ValueBytes: 1000, NameBytes: 1000})
		c := r.client(1, 2)
		for _, line := range []string{"SET a:from 100", "ACL SETUSER a on nopass ~a:* &* +@all -flushall", "AUTH a x", "BEGIN " + tc.begin, "DECR a:from"} {
			c.do(t, line)
		}
		r.fake.fail = tc.fail
		reply := c.do(t, tc.line)
		r.fake.fail = nil
		if got := c.do(t, "COMMIT"); reply[0] != '-' || !strings.HasPrefix(got, tc.want) {
			t.Errorf("%.60s with %v returned %.100q, and COMMIT %.100q; want %q", tc.line, tc.fail, reply, got, tc.want)
		}
		debited := tc.want == committed && tc.begin == ""
		if got := c.do(t, "GET a:from"); strings.Contains(got, "99") != debited {
			t.Errorf("after %.60s, the balance is %q", tc.line, got)
		}
		if got := c.send([]string{"BEGIN"}, []string{"INCR", "a:next"}, []string{"COMMIT"}); strings.Contains(got, "-") {
			t.Errorf("after %.60s, the next transaction returned %q", tc.line, got)
		}
	}
}

// The session answers a refused command only when it flushes its batch.
func TestRefusalBelongsToTheTransactionAroundIt(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	c.do(t, "ACL SETUSER a on nopass ~a +@all")
	c.do(t, "AUTH a x")
	begin, write, refused, commit := []string{"BEGIN"}, []string{"INCR", "a"}, []string{"INCR", "b"}, []string{"COMMIT"}
	c.send(begin, write, refused, commit, refused, begin, write, commit, refused)
	if got := c.do(t, "GET a"); got != "$1\r\n1\r\n" {
		t.Errorf("the counter is %q, want only the increment of the second transaction", got)
	}
}
