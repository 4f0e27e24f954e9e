package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

// prints runs a client subcommand and matches its whole output against a regular expression.
func prints(t *testing.T, s *framework.Server, want string, wantCode int, args ...string) {
	t.Helper()
	code, out, log := command(t, append([]string{"--addr", s.Listen}, args...)...)
	if code != wantCode || !regexp.MustCompile("^"+want+"$").MatchString(out) {
		t.Errorf("%q: exit code %d, want %d; printed %.500q, want %.500q; %s", args, code, wantCode, out, want, log)
	}
}

func TestShellCommands(t *testing.T) {
	longtest.SkipIfQuick(t)
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	prints(t, s, "30000\n30000\n", 0, "lock", "a", "--", program, "lease", "--", "printenv", "KAHUNA_LOCK_TTL_MS", "KAHUNA_LEASE_TTL_MS")
	t.Run("lease", func(t *testing.T) { shellLease(t, s) })
	t.Run("if-held", func(t *testing.T) { shellIfHeld(t, s) })
	t.Run("kv list", func(t *testing.T) { shellList(t, s) })
	t.Run("locks", func(t *testing.T) { shellLocks(t, s) })
}

func shellLease(t *testing.T, s *framework.Server) {
	c := connect(t, s.Listen)
	prints(t, s, "up/a\t1,2=3\nup/b\t\n", 3, "lease", "--key", "up/a=1,2=3", "--key", "up/b=", "--", "sh", "-c", `"$0" kv list up/; exit 3`, program)
	expect(t, c, "0", "EXISTS", "up/a", "up/b")
	prints(t, s, "", 127, "lease", "--key", "up/a=1", "--", "no-such-command")
	expect(t, c, "0", "EXISTS", "up/a")
	for _, args := range [][]string{{"true"}, {"--key", "a", "--", "true"}, {"--ttl", "1ms", "--", "true"}, {"a", "--", "true"},
		{"--id", "0", "--", "true"}, {"--id", "7", "--ttl", "1m", "--", "true"}} {
		prints(t, s, "", 64, append([]string{"lease"}, args...)...)
	}
	begin := func(ttl string) (*lockedRun, string) {
		r := &lockedRun{t: t, cmd: exec.Command(program, "lease", "--addr", s.Listen, "--ttl", ttl, "--key", "up/a=1", "--",
			"sh", "-c", "echo $KAHUNA_LEASE_ID; exec sleep 600")}
		r.cmd.Stderr = &r.log
		r.start()
		return r, r.line()
	}
	r, id := begin("1m")
	r.signal(syscall.SIGTERM)
	r.ends(128 + int(syscall.SIGTERM))
	expect(t, c, "(nil)", "LEASE", "INFO", id)
	r, id = begin("6s")
	do(t, c, "LEASE", "REVOKE", id)
	r.ends(74)

	id = grantLease(t, c)
	do(t, c, "KSET", "up/kept", "1", "LEASE", id)
	prints(t, s, "up/a\t2\nup/kept\t1\n", 0, "lease", "--id", id, "--key", "up/a=2", "--", program, "kv", "list", "up/")
	expect(t, c, "0", "EXISTS", "up/a", "up/kept")
	prints(t, s, "", 74, "lease", "--id", id, "--", "echo", "started")
}

func shellIfHeld(t *testing.T, s *framework.Server) {
	prints(t, s, "", 64, "kv", "set", "fenced", "v", "--if-held")
	prints(t, s, "", 64, "lease", "--", program, "kv", "del", "fenced", "--if-held")
	prints(t, s, "", 64, "lock", "a", "--db", "1", "--", program, "kv", "del", "fenced", "--if-held", "--db", "0")
	// The script prints the exit code of each write, before and after another owner takes the lock $1.
	const script = `write() { "$0" kv "$@" --if-held >/dev/null; printf $?; }
		write set fenced 1; write set fenced 2 --if-missing; write del fenced; write set fenced kept --if-missing
		{ "$0" cli LOCKBREAK "$1"; "$0" cli LOCK "$1" other 600000; } >/dev/null
		write set fenced late; write del fenced; "$0" kv get fenced; "$0" cli LOCKBREAK "$1" >/dev/null`
	single := []string{"lock", "a", "--db", "2", "--ttl", "1h", "--"}
	nested := slices.Concat(single, []string{program, "lease", "--", program, "lock", "z z", "b", "--shared", "--ttl", "1h", "--"})
	prints(t, s, "010011kept\n", 74, append(single, "sh", "-c", script, program, "a")...)
	c := connect(t, s.Listen)
	defer do(t, c, "ACL", "SETUSER", "default", "+@all")
	do(t, c, "ACL", "SETUSER", "default", "-lockinfo")
	for _, taken := range []string{"a", "z z", "b"} {
		prints(t, s, "010011kept\n", 74, append(nested, "sh", "-c", script, program, taken)...)
	}
	do(t, c, "ACL", "SETUSER", "default", "+@all", "-lockassert")
	prints(t, s, "77kept\n", 0, append(nested, "sh", "-c", `"$0" kv set fenced denied --if-held; printf $?; "$0" kv get fenced`, program)...)
}

// A server that allows the clients' default TTL, but not that of a job, runs jobs with the former.
func TestDefaultTTLFitsTheServer(t *testing.T) {
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--lock-ttl-ms-max", "20000"}})
	prints(t, s, "15000\n", 0, "lock", "a", "--", "printenv", "KAHUNA_LOCK_TTL_MS")
	prints(t, s, "15000\n", 0, "lease", "--", "printenv", "KAHUNA_LEASE_TTL_MS")
	prints(t, s, "", 65, "lock", "a", "--ttl", "30s", "--", "true")
}

func shellList(t *testing.T, s *framework.Server) {
	c := connect(t, s.Listen)
	set, want := []string{"MSET"}, ""
	for i := range 1100 { // two pages
		key := fmt.Sprintf("many/%04d", i)
		set, want = append(set, key, "v"), want+key+"\n"
	}
	do(t, c, set...)
	if code, out, log := command(t, "kv", "list", "many/", "--keys-only", "--addr", s.Listen); code != 0 || out != want {
		t.Errorf("exit code %d and %d lines; %s", code, strings.Count(out, "\n"), log)
	}
	do(t, c, "SET", "odd/\x1b", "a\nb")
	then := do(t, c, "TIMESTAMP").String()
	do(t, c, "HSET", "odd/hash", "f", "v")
	prints(t, s, `odd/\x1b\ta\\nb\n`, 0, "kv", "list", "odd/", "--as-of", then)
	prints(t, s, `{"key":"odd/hash","revision":1,"value":{"f":"v"}}\n`, 0, "kv", "list", "odd/h", "--json")
	prints(t, s, `odd/\x1b\n.*\n?`, 0, "kv", "list", "odd/", "--as-of", "-1ms", "--keys-only")
	prints(t, s, "", 0, "kv", "list", "none/")
}

func shellLocks(t *testing.T, s *framework.Server) {
	c := connect(t, s.Listen)
	do(t, c, "LOCK", "job:a", "ann\x1b", "600000")
	do(t, c, "LOCK", "job:b", "bob", "0", "PERMITS", "3", "LEASE", grantLease(t, c))
	do(t, c, "LOCK", "other", "cy", "600000")
	if err := connect(t, s.Listen).Send([]string{"LOCK", "job:a", "dee", "1000", "WAIT", "600000", "SHARED"}); err != nil {
		t.Fatal(err)
	}
	awaitLine(t, c, "job:a", 1)
	prints(t, s, `LOCK +MODE +STATE +OWNER +TOKEN +TIME\n`+
		`job:a +exclusive +held +ann\\x1b +\d+ .* left \(held for \d.*s\)\n`+
		`job:a +shared +waiting #1 +dee +- .* waited\n`+
		`job:b +permits 1/3 +held +bob +\d+ +lease \d+ \(held for \d.*s\)\n`, 0, "locks", "job:*")
	prints(t, s, `{"holders":\[{"held-ms":\d{1,6},"owner":"cy","token":\d+,"ttl-ms":\d+}\],"mode":"exclusive","name":"other","permits":1,"queue":\[\],"waiting":0}\n`,
		0, "locks", "o*", "--json")
	for name, silent := range map[string]bool{"other": true, "job:b": false} { // The second has another number of permits.
		out, err := exec.Command(program, "lock", "--addr", s.Listen, "--quiet", "--permits", "1", name, "--", "true").CombinedOutput()
		if err == nil || silent != (len(out) == 0) {
			t.Errorf("with --quiet, %s gives %q and %v", name, out, err)
		}
	}
}
