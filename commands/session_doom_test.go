package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/script"
)

// Each case sends a command that fails between a debit and COMMIT.
func TestErrorDoomsTheTransaction(t *testing.T) {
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
		{line: "LPUSH a:from x", want: rolledBack},
		{line: "INCRBY a:to x", want: rolledBack},
		{line: "SEQGET a:none x", want: rolledBack},
		{line: "BEGIN", want: rolledBack},
		{line: "MULTI", want: rolledBack},
		{line: "EXEC", want: rolledBack},
		{line: "WATCH a:from", want: rolledBack},
		{line: "SUBSCRIBE news", want: rolledBack},
		{line: "AUTH nobody x", want: rolledBack},
		{line: "CONFIG SET no-such-setting 1", want: rolledBack},
		{line: "EVAL \"return (\" 0", want: rolledBack},
		{line: "EVAL \"error('boom')\" 0", want: rolledBack},
		{line: "EVAL \"return redis.pcall('lpush','a:from','x')\" 0", want: rolledBack},
		{line: "EVAL \"return redis.call('incr','a:to')\" 0", fail: router.ErrTryAgain, want: "-CONFLICT "},
		{line: "EVAL \"return redis.error_reply('ERR over quota')\" 0", want: rolledBack},
		{line: "EVAL \"return redis.error_reply('CONFLICT over quota')\" 0", want: rolledBack},
		{line: "EVAL \"return redis.error_reply('TRYAGAIN over quota')\" 0", want: rolledBack},
		{line: "EVAL \"return redis.error_reply('UNCERTAIN over quota')\" 0", want: rolledBack},
		{line: "EVALSHA " + script.SHA("return 1") + " 0", want: rolledBack},
		{line: "EVALSHA " + script.SHA("return 1") + " 0", begin: "READONLY", want: committed},
		{line: "LLEN a:from", begin: "READONLY", want: committed},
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

// Each case is one pipeline between BEGIN with a write, and COMMIT.
func TestRepliesThatDecideTheCommit(t *testing.T) {
	const incr = "return redis.call('incr', KEYS[1])"
	const failsOnce = "if redis.call('incr', KEYS[1]) == 1 then return redis.error_reply(ARGV[1]) end"
	bySHA := func(key string) []string { return []string{"EVALSHA", script.SHA(incr), "1", key} }
	eval := func(source string, args ...string) []string { return append([]string{"EVAL", source, "1"}, args...) }
	load := []string{"SCRIPT", "LOAD", incr}
	for name, tc := range map[string]struct {
		commands [][]string
		commits  bool
	}{
		"nil reply":                  {[][]string{{"SET", "written", "again", "NX"}}, true},
		"caught error":               {[][]string{eval("redis.pcall('lpush', KEYS[1], 1)", "written")}, true},
		"caught error in an array":   {[][]string{eval("return {redis.pcall('lpush', KEYS[1], 1)}", "written")}, true},
		"error without a reply":      {[][]string{{"CLIENT", "REPLY", "SKIP"}, {"LPUSH", "written", "x"}}, false},
		"unknown command":            {[][]string{{"NOSUCH"}}, false},
		"NOSCRIPT and EVAL":          {[][]string{bySHA("n"), eval(incr, "n")}, true},
		"NOSCRIPT, load and EVALSHA": {[][]string{bySHA("n"), load, bySHA("n")}, true},
		"digest in upper case":       {[][]string{{"EVALSHA", strings.ToUpper(script.SHA(incr)), "1", "n"}, eval(incr, "n")}, true},
		"NOSCRIPT and load":          {[][]string{bySHA("n"), load}, false},
		"NOSCRIPT and other script":  {[][]string{bySHA("n"), eval("return 1", "n")}, false},
		"NOSCRIPT and other key":     {[][]string{bySHA("n"), eval(incr, "m")}, false},
		"one of two repeated":        {[][]string{bySHA("n"), bySHA("m"), eval(incr, "n")}, false},
		"script's own NOSCRIPT": {
			[][]string{eval(failsOnce, "n", script.ErrNoScript.Error()), eval(failsOnce, "n", script.ErrNoScript.Error())}, false,
		},
	} {
		c := newFixture(command.Limits{}).client(1, 2)
		c.do(t, "BEGIN")
		c.do(t, "SET written 1")
		replies := c.send(append(tc.commands, []string{"COMMIT"})...)
		if committed := c.do(t, "EXISTS written") == ":1\r\n"; committed != tc.commits {
			t.Errorf("%s: committed is %v after %q", name, committed, replies)
		}
	}
}

func TestMissingScriptsAreBounded(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	c.do(t, "BEGIN")
	for i := range missingScriptsMax + 1 {
		if got := c.do(t, "PING"); got != "+PONG\r\n" {
			t.Fatalf("after %d calls, PING returned %q", i, got)
		}
		c.send([]string{"EVALSHA", script.SHA("return 1"), "0", command.Itoa(int64(i))})
	}
	if got := c.do(t, "PING"); !strings.Contains(got, "rolled back") {
		t.Errorf("beyond the limit, PING returned %q", got)
	}
}
